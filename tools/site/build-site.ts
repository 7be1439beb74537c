/** Builds the documentation site with VitePress, in the form that src/interfaces/web/site-files.ts serves. */
import { hash } from 'node:crypto';
import { mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { brotliCompressSync, constants } from 'node:zlib';
import { build } from 'vitepress';
import { schemaFile, schemaText } from '../../src/cli/apply/documents.ts';
import { siteFingerprint } from '../launch/site.js';
import { brokenLinks } from './broken-links.ts';

const root = join(import.meta.dirname, '..', '..');

/**
 * Builds the site into dist/docs. The previous build stays in place until the new one is complete.
 * @throws If a link is broken, or docs/contents.md omits a page.
 */
export async function buildSite(): Promise<void> {
  const directory = join(root, 'dist', 'docs');
  const fresh = `${directory}.${process.pid}.tmp`;
  const fingerprint = siteFingerprint(root);
  try {
    await build(join(root, 'docs'), { outDir: fresh });
    const files = new Map(filesIn(fresh));
    rmSync(fresh, { recursive: true });
    addApiReference(files);
    files.set(schemaFile, Buffer.from(schemaText()));
    extractInlineScripts(files);
    const broken = brokenLinks(files);
    if (broken.length > 0) throw new Error(`broken links in docs/:\n${broken.join('\n')}`);
    // The highest quality takes ten times as long, and saves only a tenth.
    const params = { [constants.BROTLI_PARAM_QUALITY]: 9 };
    for (const [path, bytes] of files) {
      mkdirSync(dirname(join(fresh, path)), { recursive: true });
      writeFileSync(join(fresh, `${path}.br`), brotliCompressSync(bytes, { params }));
    }
    writeFileSync(join(fresh, 'fingerprint'), fingerprint);
    rmSync(directory, { recursive: true, force: true });
    renameSync(fresh, directory);
  } finally {
    rmSync(fresh, { recursive: true, force: true });
  }
}

function filesIn(directory: string): (readonly [string, Buffer])[] {
  return readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name))
    .map((path) => [relative(directory, path), readFileSync(path)]);
}

/** Adds the page at /docs/api/, which renders the node's OpenAPI document with RapiDoc. */
function addApiReference(files: Map<string, Buffer>): void {
  for (const [path, bytes] of filesIn(join(import.meta.dirname, 'api')))
    files.set(`api/${path}`, bytes);
  files.set('api/icon.svg', readFileSync(join(root, 'console', 'icon.svg')));
  for (const name of ['rapidoc-min.js', 'rapidoc-min.js.LICENSE.txt'])
    files.set(`api/${name}`, readFileSync(join(root, 'node_modules', 'rapidoc', 'dist', name)));
}

/** Moves inline scripts into files, because the content security policy blocks them. */
function extractInlineScripts(files: Map<string, Buffer>): void {
  for (const [path, bytes] of files) {
    if (!path.endsWith('.html')) continue;
    const page = String(bytes).replaceAll(
      /<script([^>]*)>([^<].*?)<\/script>/gs,
      (_element, attributes: string, code: string) => {
        const script = `assets/inline.${hash('sha256', code).slice(0, 8)}.js`;
        files.set(script, Buffer.from(code));
        return `<script${attributes} src="/docs/${script}"></script>`;
      },
    );
    files.set(path, Buffer.from(page));
  }
}
