import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../tests/support/properties.ts';
import { type Fields, parseFilter } from './filter.ts';

interface Card {
  readonly model: string;
  readonly vram: number | null;
  readonly state: string;
}

const fields: Fields<Card> = {
  model: ({ model }) => model,
  vram: ({ vram }) => vram,
  state: ({ state }) => state,
};
const cards: readonly Card[] = [
  { model: 'RTX 4090', vram: 24 * 2 ** 30, state: 'online' },
  { model: 'GTX 1070', vram: 8 * 2 ** 30, state: 'offline' },
  { model: 'Vega', vram: null, state: 'online' },
];

function found(text: string): readonly string[] | string {
  const filter = parseFilter(text, fields);
  return filter.ok ? cards.filter(filter.matches).map(({ model }) => model) : filter.problem;
}

test('terms are joined by and, sizes have units, text is found inside', () => {
  assert.deepEqual(found(''), ['RTX 4090', 'GTX 1070', 'Vega']);
  assert.deepEqual(found('vram>8g'), ['RTX 4090']);
  assert.deepEqual(found('vram>=8GiB'), ['RTX 4090', 'GTX 1070']);
  assert.deepEqual(found('vram>1g state:online'), ['RTX 4090']);
  assert.deepEqual(found('model:tx'), ['RTX 4090', 'GTX 1070']);
  assert.deepEqual(found('model:"rtx 4090"'), ['RTX 4090']);
  assert.deepEqual(found('state=line'), []);
  assert.deepEqual(found('-state:off vega'), ['Vega']);
  assert.deepEqual(found('vram!=8g'), ['RTX 4090', 'Vega']);
  assert.deepEqual(found('vega state:'), ['Vega']);
});

test('what cannot be meant is said, not ignored', () => {
  assert.equal(found('speed:1'), 'there is no field speed; fields are model, vram, state');
  assert.equal(found('vram>much'), 'vram> needs a number');
  assert.equal(
    found('constructor:1'),
    'there is no field constructor; fields are model, vram, state',
  );
});

test('no text makes it fail', () => {
  fc.assert(
    fc.property(fc.string({ unit: 'binary' }), (text) => {
      const filter = parseFilter(text, fields);
      if (filter.ok) cards.filter(filter.matches);
    }),
  );
});
