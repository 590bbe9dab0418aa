// The body of a coalesced request has HTTP requests. Its response has a frame for each: the line "INDEX LENGTH", and an
// HTTP response of that many bytes. docs/reference/api.md describes both.
import { concat } from './encoding.js';

/** Nodes hand back a large value, so most of this is for headers. */
const MAX_FRAME_BYTES = 4 << 20;
const MAX_LINE_BYTES = 32;
const NEWLINE = 10;

/** The parts of a Response that an attempt reads. A real one would cost a stream. */
export type Answer = Pick<Response, 'status' | 'ok' | 'headers' | 'body' | 'arrayBuffer'>;

/** `answer` is undefined if the node has handed the call back. */
export interface Frame {
  index: number;
  answer?: Answer;
}

const malformed = () => new Error('the response to a coalesced request is malformed');

/** Headers have one byte for each character. */
function toLatin1(text: string): Uint8Array {
  const bytes = new Uint8Array(text.length);
  for (let i = 0; i < text.length; i++) bytes[i] = text.charCodeAt(i);
  return bytes;
}

function fromLatin1(bytes: Uint8Array): string {
  const step = 4096; // the number of arguments is limited
  let text = '';
  for (let i = 0; i < bytes.length; i += step) {
    text += Reflect.apply(String.fromCharCode, null, bytes.subarray(i, i + step));
  }
  return text;
}

/** Leaves out the token, which the coalesced request has. */
export function encodeCall(method: string, target: string, headers: Headers, body?: Uint8Array): Uint8Array {
  let head = `${method} ${target} HTTP/1.1\r\nhost: node\r\ncontent-length: ${body?.length ?? 0}\r\n`;
  headers.forEach((value, name) => {
    if (name !== 'authorization') head += `${name}: ${value}\r\n`;
  });
  const bytes = toLatin1(`${head}\r\n`);
  return body ? concat([bytes, body]) : bytes;
}

function parseAnswer(message: Uint8Array): Answer {
  let end = message.indexOf(NEWLINE);
  while (end >= 0 && message[end + 2] !== NEWLINE) end = message.indexOf(NEWLINE, end + 1);
  const [first = '', ...lines] = fromLatin1(message.subarray(0, Math.max(end - 1, 0))).split('\r\n');
  const status = Number(/^HTTP\/1\.1 ([2-5]\d\d) /.exec(first)?.[1]);
  if (!status) throw malformed();
  const headers = new Headers();
  for (const line of lines) {
    const colon = line.indexOf(':');
    if (colon < 1) throw malformed();
    headers.append(line.slice(0, colon), line.slice(colon + 1));
  }
  const content = new Uint8Array(message.subarray(end + '\n\r\n'.length));
  if (Number(headers.get('content-length')) !== content.length) throw malformed();
  return { status, ok: status < 300, headers, body: null, arrayBuffer: async () => content.buffer };
}

/** Splits the chunks of a response into frames. */
export class FrameParser {
  #chunks: Uint8Array[] = [];
  /** The number of bytes without which the next frame cannot be complete. */
  #missing = 0;

  *add(chunk: Uint8Array): Generator<Frame> {
    this.#chunks.push(chunk);
    this.#missing -= chunk.length;
    if (this.#missing > 0) return;
    let rest: Uint8Array = concat(this.#chunks);
    for (;;) {
      const start = rest.subarray(0, MAX_LINE_BYTES).indexOf(NEWLINE) + 1;
      if (start === 0 && rest.length < MAX_LINE_BYTES) break;
      const [, index, length] = (/^(\d+) (\d+)\n$/.exec(fromLatin1(rest.subarray(0, start))) ?? []).map(Number);
      if (index === undefined || length === undefined || length > MAX_FRAME_BYTES) throw malformed();
      this.#missing = start + length - rest.length;
      if (this.#missing > 0) break;
      yield { index, answer: length > 0 ? parseAnswer(rest.subarray(start, start + length)) : undefined };
      rest = rest.subarray(start + length);
    }
    this.#chunks = [rest];
  }
}
