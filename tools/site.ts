/**
 * `npm run docs:build`: builds the documentation site into dist/docs. With `--if-changed`, it keeps
 * a build of the same sources.
 */
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { isSiteBuilt } from './launch/site.js';

const { values } = parseArgs({ options: { 'if-changed': { type: 'boolean' } } });
if (values['if-changed'] !== true || !isSiteBuilt(join(import.meta.dirname, '..'))) {
  const { buildSite } = await import('./site/build-site.ts');
  await buildSite();
}
