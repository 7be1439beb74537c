/** Tests the order of Python indexes. The CLI's indexes.system.test.ts compares them with pip's. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { indexVariables } from './index-order.ts';
import { ownIndexesOf } from './requirements.ts';

const variablesOf = (lines: readonly string[], env: Readonly<Record<string, string>> = {}) =>
  indexVariables(ownIndexesOf(lines), env, 'http://node');

test('the node’s index applies only if neither the project nor the task has one', () => {
  assert.equal(variablesOf([])['UV_DEFAULT_INDEX'], 'http://node');
  assert.equal(
    variablesOf([], { PIP_INDEX_URL: 'http://task' })['UV_DEFAULT_INDEX'],
    'http://task',
  );
  assert.equal(variablesOf(['-i http://own'])['UV_DEFAULT_INDEX'], 'http://own');
});

test('PyPI comes last, even as an extra index', () => {
  const env = { PIP_INDEX_URL: 'http://own', PIP_EXTRA_INDEX_URL: 'https://pypi.org/simple' };
  assert.partialDeepStrictEqual(variablesOf([], env), {
    UV_INDEX: 'http://own https://pypi.org/simple',
    INDEXES_ARE_COMPARED: '1',
    OPPOSITE_INDEX_ORDER: '',
  });
});

test('both orders are compared if either index could be the private one', () => {
  const env = { PIP_INDEX_URL: 'http://a', PIP_EXTRA_INDEX_URL: 'http://b' };
  assert.equal(variablesOf([], env)['OPPOSITE_INDEX_ORDER'], 'http://a http://b');
});

test('uv’s own indexes and strategy are not compared with pip', () => {
  assert.equal(variablesOf([], { UV_INDEX: 'http://a' })['INDEXES_ARE_COMPARED'], '');
  const env = { UV_INDEX_STRATEGY: 'unsafe-best-match' };
  assert.equal(variablesOf(['--extra-index-url http://a'], env)['INDEXES_ARE_COMPARED'], '');
});

test('a secret supplies the login of the project’s index', () => {
  const url = 'http://me:word@own/simple';
  assert.equal(
    variablesOf(['-i http://own/simple/'], { UV_DEFAULT_INDEX: url })['UV_DEFAULT_INDEX'],
    url,
  );
  assert.equal(
    variablesOf(['-i http://me:${TOKEN}@own/simple'], { TOKEN: 'word' })['UV_DEFAULT_INDEX'],
    url,
  );
});
