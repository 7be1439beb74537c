/** Bundles the web console with Vite. */
import { createHash } from 'node:crypto';
import { mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { brotliCompressSync, constants, gzipSync } from 'node:zlib';
import { build } from 'vite';
import { checkBundle } from '../release/shipped-packages.ts';

const root = join(import.meta.dirname, '..', '..');

/**
 * Builds the web console into a directory, with Brotli and gzip copies of each file. The previous
 * build stays in place until the new one is complete.
 */
export async function buildConsole(directory: string): Promise<void> {
  const fresh = `${directory}.${process.pid}.tmp`;
  mkdirSync(dirname(directory), { recursive: true });
  try {
    await build({
      root: join(root, 'console'),
      configFile: false,
      logLevel: 'warn',
      publicDir: false,
      plugins: [checkBundle('console')],
      build: {
        outDir: fresh,
        emptyOutDir: true,
        target: 'es2022',
        assetsDir: 'console',
        // The content security policy would block inlined assets.
        assetsInlineLimit: 0,
        modulePreload: { polyfill: false },
      },
    });
    makeInstallable(fresh);
    compress(fresh);
    rmSync(directory, { recursive: true, force: true });
    renameSync(fresh, directory);
  } finally {
    rmSync(fresh, { recursive: true, force: true });
  }
}

/**
 * Adds the web app manifest, which makes the console installable. The manifest refers to
 * content-hashed icon names, so its own name is content-hashed too.
 */
function makeInstallable(directory: string): void {
  const names = readdirSync(join(directory, 'console'));
  const iconAt = (extension: string) =>
    `/console/${names.find((name) => name.startsWith('icon-') && name.endsWith(extension))}`;
  const manifest = JSON.stringify({
    name: 'Muster',
    id: '/',
    start_url: '/',
    display: 'standalone',
    background_color: '#0d1117',
    theme_color: '#0d1117',
    icons: [
      { src: iconAt('.svg'), sizes: 'any', type: 'image/svg+xml' },
      { src: iconAt('.png'), sizes: '512x512', type: 'image/png', purpose: 'any maskable' },
    ],
  });
  const digest = createHash('sha256').update(manifest).digest('hex').slice(0, 8);
  const path = `console/manifest-${digest}.webmanifest`;
  writeFileSync(join(directory, path), manifest);
  const page = join(directory, 'index.html');
  const link = `  <link rel="manifest" href="/${path}">\n  </head>`;
  writeFileSync(page, readFileSync(page, 'utf8').replace('</head>', link));
}

function compress(directory: string): void {
  for (const entry of readdirSync(directory, { recursive: true, withFileTypes: true })) {
    if (!entry.isFile()) continue;
    const path = join(entry.parentPath, entry.name);
    const bytes = readFileSync(path);
    const params = { [constants.BROTLI_PARAM_QUALITY]: constants.BROTLI_MAX_QUALITY };
    writeFileSync(`${path}.br`, brotliCompressSync(bytes, { params }));
    writeFileSync(`${path}.gz`, gzipSync(bytes, { level: 9 }));
  }
}
