export default { pageExtensions: ['mjs'] };
