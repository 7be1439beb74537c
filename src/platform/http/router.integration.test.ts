import assert from 'node:assert/strict';
import { test } from 'node:test';
import { anyMethod, Router } from './router.ts';

const router = new Router<string>(20);
for (const [method, pattern] of [
  ['GET', '/'],
  ['GET', '/tasks/:id'],
  ['GET', '/tasks/:id/logs'],
  ['GET', '/tasks/batch/:name/all'],
  ['POST', '/tasks/batch'],
  ['GET', '/tasks/:id/files/*'],
  [anyMethod, '/other/*'],
] as const) {
  router.add(method, pattern, `${method} ${pattern}`);
}

function found(method: string, path: string): readonly unknown[] | null {
  const it = router.find(method, path);
  return it && [it.route, it.params];
}

test('what is written out comes before what stands for something, by method', () => {
  assert.deepEqual(found('POST', '/tasks/batch'), ['POST /tasks/batch', {}]);
  assert.deepEqual(found('GET', '/tasks/batch'), ['GET /tasks/:id', { id: 'batch' }]);
  assert.deepEqual(found('GET', '/tasks/batch/logs'), ['GET /tasks/:id/logs', { id: 'batch' }]);
  assert.deepEqual(found('GET', '/'), ['GET /', {}]);
  for (const path of ['/tasks', '/tasks/a/logs/', '//', '/tasks/a/files', '/TASKS/a']) {
    assert.equal(found('GET', path), null, path);
  }
  assert.equal(found('PUT', '/tasks/a'), null);
  assert.deepEqual(found('PUT', '/other/a/b'), ['* /other/*', { '*': 'a/b' }]);
});

test('an encoded slash is part of a name, and cuts no path', () => {
  assert.deepEqual(found('GET', '/tasks/a%2Flogs'), ['GET /tasks/:id', { id: 'a/logs' }]);
  assert.deepEqual(found('GET', '/t%61sks/%25'), ['GET /tasks/:id', { id: '%' }]);
  assert.deepEqual(found('GET', '/tasks/a/files/b%20c/%2e%2e/d'), [
    'GET /tasks/:id/files/*',
    { id: 'a', '*': 'b c/../d' },
  ]);
  for (const path of ['/tasks/%zz', '/tasks/%ff', '/%']) {
    assert.throws(() => found('GET', path), { code: 'INVALID_ARGUMENT' }, path);
  }
  assert.throws(() => found('GET', `/tasks/${'x'.repeat(21)}`), { code: 'INVALID_ARGUMENT' });
});
