/** Checks the GitHub workflows and their composite actions. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { root } from './source.ts';

test('external actions are pinned by commit hash, because a tag can be moved', () => {
  const directory = join(root, '.github');
  const actions = readdirSync(directory, { recursive: true, encoding: 'utf8' })
    .filter((path) => /\.ya?ml$/.test(path))
    .flatMap((path) => readFileSync(join(directory, path), 'utf8').split('\n'))
    .filter((line) => /\buses: (?!\.\/)/.test(line));
  assert.notEqual(actions.length, 0);
  for (const action of actions) assert.match(action, /@[0-9a-f]{40} # v\d/);
});
