// A text area turns every line end into LF. This file restores them, so that an edit changes only what the user has typed.

const lineEnd = /\r\n?|\n/g;

/**
 * Returns the edited text with the line ends of the original. These can be mixed, as in a CSV file with a cell of several
 * lines, so each line gets the end that it had. A changed or new line gets the end of the line that was in its place.
 * @param {string} edited
 * @param {string} original
 */
export function withLineEnds(edited, original) {
  const [lines, before, ends] = [edited.split('\n'), original.split(lineEnd), original.match(lineEnd) ?? []];
  const shift = before.length - lines.length;
  let tail = lines.length; // the lines from here on are unchanged
  while (tail > 0 && lines[tail - 1] === before[tail - 1 + shift]) tail--;
  const numbers = new Map(before.map((line, i) => [line, i]));
  /** @param {number} i */
  const numberBefore = (i) => (i >= tail ? i + shift : lines[i] === before[i] ? i : (numbers.get(lines[i]) ?? i));
  /** @param {number} i */
  const endOf = (i) => (i === lines.length - 1 ? '' : (ends[numberBefore(i)] ?? ends.at(-1) ?? '\n'));
  return lines.map((line, i) => line + endOf(i)).join('');
}
