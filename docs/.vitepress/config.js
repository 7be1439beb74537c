/** VitePress entry point. The path is computed, so that Vite leaves the import to Bun. */
// oxlint-disable-next-line typescript/no-unsafe-assignment -- a computed import has no type
const { config } = await import(new URL('../../tools/site/config.ts', import.meta.url).href);

// oxlint-disable-next-line import/no-default-export -- VitePress requires it
export default config;
