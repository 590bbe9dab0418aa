// Holds back redraws while the user presses a control. Otherwise it could move or be replaced before the click.

/** The latest redraw of each part of the page that has to wait. @type {Map<object, () => void>} */
const waiting = new Map();
let isPressed = false;
let timer = 0;

/** Redraws a part of the page now, or after the press. @param {object} part @param {() => void} redraw */
export function afterPress(part, redraw) {
  waiting.delete(part);
  if (isPressed) waiting.set(part, redraw);
  else redraw();
}

/** @param {number} ms */
function releaseIn(ms) {
  clearTimeout(timer);
  timer = setTimeout(() => {
    isPressed = false;
    for (const [part, redraw] of waiting) afterPress(part, redraw);
  }, ms);
}

export function followPresses() {
  const first = { capture: true };
  const press = (/** @type {PointerEvent} */ { button, target }) => {
    if (button || !(target instanceof Element) || !target.closest('a, button, label, summary')) return;
    isPressed = true;
    releaseIn(10_000); // a menu of the browser can take the end of the press
  };
  const click = () => {
    isPressed = false; // the click's own effects show at once
    releaseIn(0);
  };
  addEventListener('pointerdown', press, first);
  addEventListener('click', click, first);
  // The click of a touch can follow a moment later.
  for (const end of ['pointerup', 'pointercancel']) addEventListener(end, () => releaseIn(300), first);
}
