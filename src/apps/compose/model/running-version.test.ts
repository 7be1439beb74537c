/** Tests the storage of a restored service whose files describe a later version. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { test } from 'node:test';
import { directory, translated } from '../testing/workspace.ts';
import { asRunning, type SavedLayout } from './running-version.ts';
import { completeSpec, noSurroundings } from './specs.ts';

const layout: SavedLayout = {
  directory,
  formerDirectory: undefined,
  newDirectory: undefined,
  bases: [directory],
  links: {},
};
const around = { ...noSurroundings, hash: (text: string) => hash('sha256', text) };

function versionWith(mount: string, files: Record<string, string> = {}) {
  const compose = `services: {db: {image: db, volumes: ['${mount}']}}`;
  const { scope, specs } = translated(compose, { files, around });
  return {
    scope,
    draft: scope.drafts.get('db') ?? assert.fail(),
    spec: specs['db'] ?? assert.fail(),
  };
}

test('a bind mount keeps the source that ran, and follows the files only if they led to it', () => {
  const { draft } = versionWith('./pg16:/db');
  const declared = `${directory}/pg16`;
  for (const [source, changes, expected] of [
    [`${directory}/pg15`, {}, `${directory}/pg15`],
    [`${directory}/pg15`, { newDirectory: '/new' }, '/new/pg15'],
    ['/mnt/pg', { newDirectory: '/new' }, '/mnt/pg'],
    ['/mnt/pg', { links: { [declared]: '/mnt/pg' } }, declared],
    ['/old/pg16', { formerDirectory: '/old' }, declared],
  ] as const) {
    const running = { command: [], mounts: [{ source, target: '/db', writable: true }] };
    assert.equal(asRunning(draft, running, { ...layout, ...changes }).binds[0]?.source, expected);
  }
});

test('a copied directory keeps the volume and the uploads that ran', () => {
  for (const mount of ['./conf:/conf:ro', './conf:/conf']) {
    const ran = versionWith(mount, { 'conf/a': 'good' });
    const { scope, draft } = versionWith(mount, { 'conf/a': 'broken' });
    const { spec, copies } = completeSpec(asRunning(draft, ran.spec, layout), scope, around);
    assert.deepEqual(spec.volumes, ran.spec.volumes);
    assert.deepEqual(copies, completeSpec(ran.draft, ran.scope, around).copies);
  }
});
