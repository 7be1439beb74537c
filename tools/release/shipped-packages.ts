/** The third-party npm packages that a release contains. The licence notices and the SBOM list them. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from './run.ts';

/** The packages whose code is in each browser bundle, sorted. `checkBundle` verifies the lists. */
export const bundledPackages = {
  console: [
    '@codemirror/commands',
    '@codemirror/lang-yaml',
    '@codemirror/language',
    '@codemirror/state',
    '@codemirror/view',
    '@exodus/bytes',
    '@lezer/common',
    '@lezer/highlight',
    '@lezer/lr',
    '@lezer/yaml',
    '@marijn/find-cluster-break',
    '@preact/signals',
    '@preact/signals-core',
    '@xterm/addon-fit',
    '@xterm/xterm',
    'eventsource-parser',
    'lean-qr',
    'lucide-preact',
    'preact',
    'style-mod',
    'uplot',
    'w3c-keyname',
  ],
  site: [
    '@docsearch/css',
    '@vue/reactivity',
    '@vue/runtime-core',
    '@vue/runtime-dom',
    '@vue/shared',
    '@vueuse/core',
    '@vueuse/integrations',
    '@vueuse/shared',
    'focus-trap',
    'mark.js',
    'minisearch',
    'tabbable',
    'vitepress',
  ],
} as const;

/** The site copies this prebuilt bundle. Its notice names the packages that it contains. */
const prebuilt = {
  name: 'rapidoc',
  notice: 'node_modules/rapidoc/dist/rapidoc-min.js.LICENSE.txt',
};

interface Locked {
  readonly version: string;
  readonly license?: string;
  readonly dev?: boolean;
}

interface Package {
  readonly name: string;
  readonly version: string;
  /** An SPDX expression. */
  readonly license: string;
}

/** Returns the runtime dependencies and the bundled packages. `path` is relative to the repository. */
export function shippedPackages(): readonly (Package & { readonly path: string })[] {
  const lock = readFileSync(join(root, 'package-lock.json'), 'utf8');
  // npm generates this file in a known format.
  const { packages } = JSON.parse(lock) as { packages: Readonly<Record<string, Locked>> };
  const names = [...Object.values(bundledPackages).flat(), prebuilt.name];
  const bundled = new Set(names.map((name) => `node_modules/${name}`));
  return Object.entries(packages)
    .filter(([path, { dev }]) => path !== '' && (dev !== true || bundled.has(path)))
    .map(([path, { version, license = legacyLicense(path) }]) => {
      return { path, name: path.replace(/^.*node_modules\//, ''), version, license };
    });
}

/** npm does not copy the deprecated field `licenses` to the lock file. */
function legacyLicense(path: string): string {
  const manifest = JSON.parse(readFileSync(join(root, path, 'package.json'), 'utf8'));
  const type: unknown = manifest.licenses?.[0]?.type;
  if (typeof type === 'string') return type;
  throw new Error(`${path} declares no licence`);
}

/** Returns the packages inside the prebuilt bundle, which npm does not install, and their licence texts. */
export function prebuiltPackages(): { packages: readonly Package[]; notice: string } {
  const notice = readFileSync(join(root, prebuilt.notice), 'utf8');
  const packages = [...notice.matchAll(/^- (\S+) (\d\S+) \((.+)\)$/gm)].map(
    ([, name = '', version = '', license = '']) => ({ name, version, license }),
  );
  return { packages, notice };
}

type Output =
  | { readonly type: 'asset' }
  | {
      readonly type: 'chunk';
      readonly modules: Readonly<Record<string, { readonly renderedLength: number }>>;
    };

/** Returns a Vite plugin that fails the build if the bundle's packages differ from `bundledPackages`. */
export function checkBundle(bundle: keyof typeof bundledPackages) {
  return {
    name: 'check-bundled-packages',
    // VitePress also builds a server bundle, which only renders the pages.
    apply: ({ build }: { build?: { ssr?: unknown } }) => !build?.ssr,
    generateBundle(_options: unknown, outputs: Readonly<Record<string, Output>>): void {
      const names = Object.values(outputs)
        .flatMap((output) => (output.type === 'chunk' ? Object.entries(output.modules) : []))
        // Style sheets are extracted from their chunk, so they have no length there.
        .filter(([id, { renderedLength }]) => renderedLength > 0 || id.endsWith('.css'))
        .flatMap(
          ([id]) =>
            /(?<=\/node_modules\/)(.+\/node_modules\/)?(@[^/]+\/)?[^/]+/.exec(id)?.[0] ?? [],
        );
      const found = [...new Set(names)].sort().join(', ');
      if (found === bundledPackages[bundle].join(', ')) return;
      throw new Error(
        `the ${bundle} bundle contains these packages: ${found}; list them in bundledPackages in tools/release/shipped-packages.ts, then run npm run docs`,
      );
    },
  };
}
