/** Tests which numbers in a task's output are its figures. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { figureLimits, figuresIn } from './figures.ts';

const figures = (text: string, isWhole = true) => {
  const found = figuresIn(text, isWhole);
  return found && Object.fromEntries(found);
};

test('the last line that is a JSON object has the figures', () => {
  for (const [text, expected] of [
    ['{"auc": 0.5}\n{"auc": 0.9, "n": 3}\nsaved\n', { auc: 0.9, n: 3 }],
    ['{"auc": 0.9}\r\n', { auc: 0.9 }],
    ['\ufeff{"auc": 0.9}', { auc: 0.9 }],
    ['100%|###|\r  {"auc": 1e-3}  ', { auc: 0.001 }],
    ['{"auc": 0.9}\n{\'auc\': 1}\n[1]\n{broken}', { auc: 0.9 }],
    [
      '{"loss": NaN, "low": -Infinity, "big": 1e999, "NaN": 2, "a\\"NaN": 3}',
      { NaN: 2, 'a"NaN': 3 },
    ],
    ['{"test": {"auc": 1, "by": {"a": 2, "too": {"deep": 3}}}}', { 'test.auc': 1, 'test.by.a': 2 }],
    ['{"text": "1", "flag": true, "list": [1], "none": null, "": 1}', {}],
    ['auc 0.9', undefined],
  ] as const)
    assert.deepEqual(figures(text), expected, text);
});

test('the cut first line of a tail is ignored', () => {
  assert.equal(figures('{"inner": 1}\nend', false), undefined);
});

test('figures are bounded, and any name is only a name', () => {
  const many = Object.fromEntries(Array.from({ length: 1000 }, (_, at) => [`f${at}`, at]));
  assert.equal(figuresIn(JSON.stringify(many), true)?.size, figureLimits.countMax);
  assert.deepEqual(figures(`{"${'x'.repeat(100)}": 1}`), {});
  assert.deepEqual([...(figuresIn('{"__proto__": 1}', true) ?? [])], [['__proto__', 1]]);
});
