import assert from 'node:assert/strict';
import { test } from 'node:test';
import { localPath } from './page.ts';

test('paths of this origin stay, with their query', () => {
  for (const path of ['/', '/docs', '/nodes/nas?tab=gpus&sort=1', '/text/devices']) {
    assert.equal(localPath(path), path);
  }
});

test('whatever leads elsewhere leads to the start', () => {
  const elsewhere = [
    undefined,
    '',
    'docs',
    'https://evil.example/',
    '//evil.example',
    '///evil.example',
    '/\\evil.example',
    '/x\\..\\..\\evil',
    '\\\\evil.example',
    '/\t/evil.example',
    ' /docs',
    '/docs\r\nset-cookie: x=y',
    'javascript:alert(1)',
    `/${'x'.repeat(600)}`,
  ];
  for (const path of elsewhere) assert.equal(localPath(path), '/', path);
});

test('what dots leave of a path is a path of this origin', () => {
  for (const path of ['/..//evil.example', '/.//evil.example', '/%2f%2fevil.example']) {
    const url = new URL(localPath(path), 'https://here.example');
    assert.equal(url.origin, 'https://here.example', path);
  }
});
