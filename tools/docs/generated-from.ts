/** The marker that identifies generated pages. */

/** Returns the first line of a generated page. */
export function generatedFrom(...sources: readonly string[]): string {
  return `<!-- Generated from ${sources.join(', ')} by \`npm run docs\`. -->`;
}
