/** Tests of `localPath`, which prevents open redirects after sign-in. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { localPath, localPathLengthMax } from './page.ts';

test('same-origin paths are kept, with their query', () => {
  for (const path of ['/', '/docs', '/nodes/nas?tab=gpus&sort=1', '/text/devices']) {
    assert.equal(localPath(path), path);
  }
});

test('any other target is replaced with /', () => {
  const unsafe = [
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
    `/${'x'.repeat(localPathLengthMax)}`,
  ];
  for (const path of unsafe) assert.equal(localPath(path), '/', path);
});

test('dot segments and encoded slashes cannot produce another origin', () => {
  for (const path of ['/..//evil.example', '/.//evil.example', '/%2f%2fevil.example']) {
    const url = new URL(localPath(path), 'https://here.example');
    assert.equal(url.origin, 'https://here.example', path);
  }
});
