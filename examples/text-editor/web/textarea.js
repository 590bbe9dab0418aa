/** @import * as Y from 'yjs' */

/** @param {string} text @param {number} at */
const isInsidePair = (text, at) => /[\udc00-\udfff]/.test(text.charAt(at));

/**
 * Keeps a text area and a shared text equal.
 * @param {HTMLTextAreaElement} area
 * @param {Y.Text} text
 */
export function bindTextarea(area, text) {
  area.value = text.toString();

  // An edit replaces one range, which ends at or after the cursor. The range must not split an emoji.
  area.addEventListener('input', () => {
    const before = text.toString();
    const after = area.value;
    const maxSuffix = Math.min(before.length, after.length - area.selectionEnd);
    let suffix = 0;
    while (suffix < maxSuffix && before.at(-1 - suffix) === after.at(-1 - suffix)) suffix++;
    if (isInsidePair(after, after.length - suffix)) suffix--;
    const maxStart = Math.min(before.length, after.length) - suffix;
    let start = 0;
    while (start < maxStart && before[start] === after[start]) start++;
    if (isInsidePair(after, start)) start--;
    text.doc?.transact(() => {
      text.delete(start, before.length - suffix - start);
      text.insert(start, after.slice(start, after.length - suffix));
    }, area);
  });

  // setRangeText moves the cursor and the selection with the text around them.
  text.observe(({ delta, transaction }) => {
    if (transaction.origin === area) return;
    let at = 0;
    for (const { retain = 0, delete: deleted = 0, insert = '' } of delta) {
      at += retain;
      if (deleted || insert) area.setRangeText(String(insert), at, at + deleted, 'preserve');
      at += String(insert).length;
    }
  });
}
