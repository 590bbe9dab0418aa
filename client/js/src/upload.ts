import { type Body, encodeOperation, toBytes } from './encoding.js';
import { randomKey } from './idempotency.js';

export type CheckMode = 'strict' | 'samples' | 'same' | 'warn' | 'off';

/** A new version of a resolver. Set exactly one of `rules`, `script`, `module` and `builtin`. */
export interface Upload {
  /** Merge rules, as YAML or JSON text or as an object. */
  rules?: Body | object;
  /** A JavaScript module. */
  script?: Body;
  /** A WebAssembly module. */
  module?: Uint8Array;
  /** The configuration of `module`. */
  config?: Body;
  /** The name of a built-in resolver, such as "cart". It takes no configuration or samples. */
  builtin?: string;
  /** Additional values for the law check. They are not stored. */
  samples?: Body[];
  /** Additional operations for the law check. The default content type is application/json. */
  operations?: { operation: Body | object; contentType?: string }[];
  /** The mode of the law check; default "strict". */
  check?: CheckMode;
  /** Stores the resolver for a shadow test or a promotion, and keeps the active version. */
  candidate?: boolean;
  /** Compiles a module that exceeded the compiler's limits before. */
  retry?: boolean;
}

type Part = [name: string, contentType: string, content: Body];

/** Returns the body of an upload and its content type. A built-in resolver has neither. */
export async function encodeUpload(upload: Upload): Promise<{ body?: Body; contentType?: string }> {
  const { rules, script, module, config, builtin, samples, operations } = upload;
  const parts: Part[] = [];
  if (rules != null) parts.push(['module', 'application/yaml', encodeOperation(rules)]);
  if (script != null) parts.push(['module', 'text/javascript', script]);
  if (module != null) parts.push(['module', 'application/wasm', module]);
  if (parts.length !== (builtin ? 0 : 1)) {
    throw new TypeError('an upload needs exactly one of rules, script, module and builtin');
  }
  if (config != null) parts.push(['config', 'application/octet-stream', config]);
  for (const sample of samples ?? []) parts.push(['sample', 'application/octet-stream', sample]);
  for (const { operation, contentType } of operations ?? []) {
    parts.push(['operation', contentType ?? 'application/json', encodeOperation(operation)]);
  }
  const [first, second] = parts;
  if (builtin && first) throw new TypeError('a built-in resolver takes no config, samples or operations');
  return second ? encodeForm(parts) : { contentType: first?.[1], body: first?.[2] };
}

/** FormData is not used, because it drops an invalid content type instead of rejecting it. */
async function encodeForm(parts: Part[]): Promise<{ body: Body; contentType: string }> {
  const boundary = randomKey();
  const chunks = parts.flatMap(([name, contentType, content]) => {
    if (/[^ -~]/.test(contentType)) throw new TypeError(`invalid content type ${JSON.stringify(contentType)}`);
    const head = `--${boundary}\r\nContent-Disposition: form-data; name="${name}"\r\nContent-Type: ${contentType}`;
    return [`${head}\r\n\r\n`, toBytes(content), '\r\n'];
  });
  const body = new Uint8Array(await new Blob([...chunks, `--${boundary}--\r\n`]).arrayBuffer());
  return { body, contentType: `multipart/form-data; boundary=${boundary}` };
}
