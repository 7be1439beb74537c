/** Types for the part of `bun:test` that `watch-tests.ts` uses. Tests themselves use node:test. */
declare module 'bun:test' {
  export const mock: { module(name: string, make: () => object): void };
}
