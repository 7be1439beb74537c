/**
 * Checks the imports of product code against the layer rules and the feature order in ARCHITECTURE.md.
 *
 * Every feature directory uses the same names for its layers, so a file's layer follows from its
 * path. Type-only and dynamic imports are subject to the same rules as static ones.
 */
import { posix } from 'node:path';
import { parseSync, Visitor } from 'oxc-parser';
import { featureOf, featureOrder } from './feature-order.ts';
import { type Finding, isTest, lineAt, type SourceFile } from './source.ts';

export type Layer =
  | 'model'
  | 'api'
  | 'ports'
  | 'controller'
  | 'node'
  | 'adapter'
  | 'routes'
  | 'client'
  | 'cli'
  | 'console'
  | 'wiring';

/** The first matching pattern gives a file's layer. Any other file in `src` is an adapter. */
const layerPatterns: readonly (readonly [RegExp, Layer])[] = [
  [/^console\//, 'console'],
  [/^src\/client\//, 'client'],
  [/^src\/(domain|core\/scheduler)\//, 'model'],
  [/^src\/cli\/(?!remote-main\.ts$)/, 'cli'],
  [/\/api(\/|\.ts$)/, 'api'],
  [/\/model\/|\/(model|limits|link-messages|traits)\.ts$|^src\/lib\/[^/]+$/, 'model'],
  [/\/ports(\/|\.ts$)/, 'ports'],
  [/\/controller(\/|(-module)?\.ts$)/, 'controller'],
  [/^src\/(?!privileged\/).*\/admission(\/|\.ts$)/, 'controller'],
  [/\/node(\/|(-module)?\.ts$)|\/attempt-hook\.ts$/, 'node'],
  [/\/routes(\/|\.ts$)/, 'routes'],
  [
    /^src\/(platform\/http|apps\/gateway\/proxy|interfaces\/memory-server)\/(?!main\.ts$)/,
    'routes',
  ],
  [/^src\/(daemon|privileged)\/|\/(main|remote-main|entry-points)\.ts$/, 'wiring'],
];

/** The other layers that each layer may import. */
const allowedLayers: Readonly<Record<Layer, readonly Layer[]>> = {
  model: [],
  api: ['model'],
  ports: ['model'],
  controller: ['api', 'ports', 'model'],
  node: ['api', 'ports', 'model'],
  adapter: ['ports', 'model'],
  routes: ['adapter', 'api', 'client', 'controller', 'node', 'ports', 'model'],
  client: ['api', 'model'],
  cli: ['api', 'client', 'model'],
  console: ['client', 'model'],
  wiring: ['adapter', 'api', 'cli', 'client', 'controller', 'node', 'routes', 'ports', 'model'],
};

/** The only packages that the model layer may import. None of them performs I/O. */
const purePackages =
  /^(@bufbuild\/cel|@exodus\/bytes\/.*|ajv|typebox(\/.*)?|smol-toml|croner|dns-packet|re2js|tar-stream|yaml|node:(path|zlib))$/;

const programsModule = 'src/lib/system/programs.ts';

/** Finds product code that bypasses the module that starts programs. Types may be imported. */
export function programStarts(files: readonly SourceFile[]): readonly Finding[] {
  const message = `start programs with ${programsModule}, which has the search path and the limits`;
  return files
    .filter(({ path }) => layerOf(path) !== undefined && !isTest(path) && path !== programsModule)
    .flatMap(({ path, text }) =>
      [...text.matchAll(/(?<!import type \{[^}]*\} from )'node:child_process'/g)].map(
        ({ index }) => ({
          path,
          line: lineAt(text, index),
          message,
        }),
      ),
    );
}

/** Finds imports that break the layer rules. Tests may import anything. */
export function importRules(files: readonly SourceFile[]): readonly Finding[] {
  return files.flatMap(({ path, text }) => {
    const layer = layerOf(path);
    if (layer === undefined || isTest(path)) return [];
    if (/^src\/.*\//.test(path) && featureOf(path) === undefined) {
      const message =
        'the file belongs to no feature: move it, or add its directory to feature-order.ts';
      return [{ path, line: 1, message }];
    }
    return importsOf(path, text).flatMap(({ specifier, line }) => {
      const message = checkImport(path, layer, specifier);
      return message === undefined ? [] : [{ path, line, message }];
    });
  });
}

/** Finds imports of later features. The entry points directly in `src` come after all features. */
export function featureDependencies(files: readonly SourceFile[]): readonly Finding[] {
  return files.flatMap(({ path, text }) => {
    const from = featureOf(path);
    if (from === undefined || layerOf(path) === undefined || isTest(path)) return [];
    const permitted = featureOrder.slice(0, featureOrder.indexOf(from) + 1);
    return importsOf(path, text).flatMap(({ specifier, line }) => {
      const target = posix.join(posix.dirname(path), specifier);
      if (!specifier.startsWith('.') || !target.startsWith('src/')) return [];
      const to = featureOf(target) ?? target;
      const message = `${from} comes before ${to} in feature-order.ts: move the shared code to an earlier feature, or pass in an interface`;
      return permitted.includes(to) ? [] : [{ path, line, message }];
    });
  });
}

/** Returns the layer of a TypeScript file in `src` or `console`, and undefined for other files. */
export function layerOf(path: string): Layer | undefined {
  if (!/^(src|console)\/.*\.tsx?$/.test(path)) return undefined;
  return layerPatterns.find(([pattern]) => pattern.test(path))?.[1] ?? 'adapter';
}

/** Returns a message if the import is not allowed. */
function checkImport(path: string, layer: Layer, specifier: string): string | undefined {
  // Embedded assets contain no code.
  if (/^\..*\.(?:css|json|proto|py|sh|sql|toml|txt)$/.test(specifier)) return undefined;
  // This file loads a pure package lazily and synchronously.
  if (specifier === 'node:module' && path.endsWith('/serf/expression.ts')) return undefined;
  if (!specifier.startsWith('.')) {
    if (layer !== 'model' || purePackages.test(specifier)) return undefined;
    return `model code does no I/O and may not import ${specifier}: pass in the values that it needs`;
  }
  const target = posix.join(posix.dirname(path), specifier);
  if (isTest(target)) return `${specifier} is for tests only`;
  // Commands and the client run programs on the user's machine, without injected ports.
  const runsPrograms =
    target === programsModule || target === 'src/lib/system/flush-file-system.ts';
  if (runsPrograms && (layer === 'cli' || layer === 'client')) return undefined;
  // The runtime has no call that moves the offset of a command's stdout.
  if (target === 'src/lib/system/cut-file.ts' && layer === 'cli') return undefined;
  // The commit and the platform are constants of the program, which a build embeds.
  if (layer === 'cli' && specifier.endsWith('/build-info.ts')) return undefined;
  if (path === 'src/lib/version.ts' && specifier.endsWith('/source-commit.ts')) return undefined;
  const allowed = [layer, ...allowedLayers[layer]];
  const targetLayer = layerOf(target);
  if (targetLayer !== undefined && allowed.includes(targetLayer)) return undefined;
  return `${layer} code may import only ${allowed.join(', ')}, not ${specifier}: depend on an interface in ports, or move the code`;
}

interface Import {
  readonly specifier: string;
  readonly line: number;
}

/** Lists static imports, re-exports, dynamic imports and `import()` types. */
export function importsOf(path: string, text: string): readonly Import[] {
  const found: Import[] = [];
  const add = (node: { readonly value: unknown; readonly start: number } | null) => {
    if (typeof node?.value !== 'string') return;
    found.push({ specifier: node.value, line: lineAt(text, node.start) });
  };
  new Visitor({
    ImportDeclaration: ({ source }) => add(source),
    ExportAllDeclaration: ({ source }) => add(source),
    ExportNamedDeclaration: ({ source }) => add(source),
    ImportExpression: ({ source }) => add(source.type === 'Literal' ? source : null),
    TSImportType: ({ source }) => add(source),
  }).visit(parseSync(path, text).program);
  return found;
}
