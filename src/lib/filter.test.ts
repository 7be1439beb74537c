/** Tests for the filter language. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../tests/support/properties.ts';
import { type Fields, parseFilter } from './filter.ts';

interface Gpu {
  readonly model: string;
  readonly vram: number | null;
  readonly state: string;
}

const fields: Fields<Gpu> = {
  model: ({ model }) => model,
  vram: ({ vram }) => vram,
  state: ({ state }) => state,
};
const gpus: readonly Gpu[] = [
  { model: 'RTX 4090', vram: 24 * 2 ** 30, state: 'online' },
  { model: 'GTX 1070', vram: 8 * 2 ** 30, state: 'offline' },
  { model: 'Vega', vram: null, state: 'online' },
];

function search(text: string): readonly string[] | string {
  const filter = parseFilter(text, fields);
  return filter.ok ? gpus.filter(filter.matches).map(({ model }) => model) : filter.problem;
}

test('all terms must match, sizes accept units, and text matches by substring', () => {
  assert.deepEqual(search(''), ['RTX 4090', 'GTX 1070', 'Vega']);
  assert.deepEqual(search('vram>8g'), ['RTX 4090']);
  assert.deepEqual(search('vram>=8GiB'), ['RTX 4090', 'GTX 1070']);
  assert.deepEqual(search('vram>1g state:online'), ['RTX 4090']);
  assert.deepEqual(search('model:tx'), ['RTX 4090', 'GTX 1070']);
  assert.deepEqual(search('model:"rtx 4090"'), ['RTX 4090']);
  assert.deepEqual(search('state=line'), []);
  assert.deepEqual(search('-state:off vega'), ['Vega']);
  assert.deepEqual(search('vram!=8g'), ['RTX 4090', 'Vega']);
  assert.deepEqual(search('vega state:'), ['Vega']);
});

test('unknown fields and non-numeric comparisons are reported', () => {
  assert.equal(search('speed:1'), 'unknown field speed; valid fields are model, vram, state');
  assert.equal(search('vram>much'), 'vram> needs a number');
  assert.equal(
    search('constructor:1'),
    'unknown field constructor; valid fields are model, vram, state',
  );
});

test('parsing and matching never throw', async () => {
  await fc.assert(
    fc.property(fc.string({ unit: 'binary' }), (text) => {
      const filter = parseFilter(text, fields);
      if (filter.ok) gpus.filter(filter.matches);
    }),
  );
});
