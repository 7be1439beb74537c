/** Repository rule: generated documentation is up to date. */
import { generatedPages } from '../../tools/docs/pages.ts';
import type { Finding, SourceFile } from './source.ts';

/** Finds generated pages that differ from their generator's current output. */
export async function generatedDocs(files: readonly SourceFile[]): Promise<readonly Finding[]> {
  const findings: Finding[] = [];
  for (const { path, generate } of generatedPages) {
    const text = files.find((file) => file.path === path)?.text;
    if (text === (await generate())) continue;
    findings.push({ path, line: 1, message: 'this page is out of date: run npm run docs' });
  }
  return findings;
}
