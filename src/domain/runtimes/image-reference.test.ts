/** Tests for parsing image names and authentication challenges. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseImageName, registryName } from './image-reference.ts';

const digest = `sha256:${'a'.repeat(64)}`;

test('image names are parsed as in Docker', () => {
  const hub = 'registry-1.docker.io';
  const cases: readonly (readonly [string, string, string, string, string | null])[] = [
    ['python', hub, 'library/python', 'latest', null],
    ['python:3.12-slim', hub, 'library/python', '3.12-slim', null],
    ['docker.io/grafana/loki:3', hub, 'grafana/loki', '3', null],
    ['ghcr.io/a/b_c/d-e', 'ghcr.io', 'a/b_c/d-e', 'latest', null],
    [`nas:5000/site:1@${digest}`, 'nas:5000', 'site', '1', digest],
    ['localhost/site', 'localhost', 'site', 'latest', null],
  ];
  for (const [name, registry, repository, tag, pinned] of cases) {
    assert.deepEqual(parseImageName(name), { registry, repository, tag, digest: pinned }, name);
  }
  const wrong = [
    '',
    'Python',
    'a b',
    'a:',
    '../a',
    'a/../b',
    'a//b',
    'a@sha256:1',
    'http://a/b',
    'a:b:c',
  ];
  for (const name of wrong) assert.equal(parseImageName(name), undefined, name);
  assert.equal(parseImageName(`${'a-'.repeat(2000)}!`), undefined);
});

test('only Docker Hub’s own hosts map to its credentials', () => {
  const nameIn = (image: string) => registryName(parseImageName(image) ?? { registry: '' });
  assert.equal(nameIn('python'), 'docker.io');
  assert.equal(nameIn('index.docker.io/a/b'), 'docker.io');
  assert.equal(nameIn('not-docker.io/a/b'), 'not-docker.io');
});
