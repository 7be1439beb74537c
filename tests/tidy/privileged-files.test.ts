/** Checks the code that runs as root on a node against the list in src/privileged/loaded-files.txt. */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import { test } from 'node:test';
import { parseSync } from 'oxc-parser';
import { type SubprocessDeclaration, subprocesses } from '../../src/lib/subprocess-table.ts';
import { privilegedOperations } from '../../src/privileged/protocol.ts';

const root = join(import.meta.dirname, '..', '..');
const listPath = 'src/privileged/loaded-files.txt';

const entryPoints: readonly string[] = Object.values<SubprocessDeclaration>(subprocesses)
  .filter(({ user, asRoot }) => user === 'root' || asRoot !== undefined)
  .map(({ entry }) => entry);

/** Returns the static and dynamic imports that remain when types are removed. */
function runtimeImports(path: string): readonly string[] {
  const text = readFileSync(join(root, path), 'utf8');
  const { program, module } = parseSync(path, text);
  const statics = program.body.flatMap((node) => {
    if (node.type === 'ImportDeclaration')
      return node.importKind === 'type' ? [] : [node.source.value];
    if (node.type !== 'ExportNamedDeclaration' && node.type !== 'ExportAllDeclaration') return [];
    return node.source && node.exportKind !== 'type' ? [node.source.value] : [];
  });
  const dynamics = module.dynamicImports.map(({ moduleRequest: { start, end } }) =>
    text.slice(start + 1, end - 1),
  );
  return [...statics, ...dynamics];
}

/** Maps each file, package and built-in module that can be loaded to the file that first imports it. */
function loadable(): ReadonlyMap<string, string> {
  const importers = new Map(entryPoints.map((path) => [path, 'the entry point']));
  for (const path of importers.keys()) {
    if (!path.endsWith('.ts')) continue;
    for (const specifier of runtimeImports(path)) {
      const target = specifier.startsWith('.')
        ? posix.join(posix.dirname(path), specifier)
        : specifier;
      if (!importers.has(target)) importers.set(target, path);
    }
  }
  return importers;
}

const listed = readFileSync(join(root, listPath), 'utf8')
  .split('\n')
  .filter((line) => line !== '' && !line.startsWith('#'));

test('root loads only the listed files', () => {
  const unlisted = [...loadable()]
    .filter(([path]) => !listed.includes(path))
    .map(([path, importer]) => `${path} (imported by ${importer})`);
  assert.deepEqual(
    unlisted,
    [],
    `keep this code out of the privileged process, or add it to ${listPath}`,
  );
});

test('every listed file is still loaded', () => {
  const loaded = loadable();
  assert.deepEqual(
    listed.filter((path) => !loaded.has(path)),
    [],
    `remove these from ${listPath}`,
  );
});

/** A compromised daemon can call each operation. Lower this when one is removed. */
const operationsMax = 78;

test('the interface of the privileged process does not grow', () => {
  const operations = Object.keys(privilegedOperations).length;
  assert.ok(
    operations <= operationsMax,
    `${operations} operations, and the limit is ${operationsMax}`,
  );
});
