/** Returns random choices that the seed fixes. */
export function randomOf(seed) {
  let state = Number(BigInt(seed) % 2n ** 32n);
  const below = (n) => {
    state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
    return Math.floor((state / 2 ** 32) * n);
  };
  return { below, pick: (list) => list[below(list.length)] };
}
