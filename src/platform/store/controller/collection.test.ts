/** Tests the undoing of changes whose commits have failed. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Collection } from './collection.ts';

/** Every subset of `items` in every order. */
function arrangementsOf<Item>(items: readonly Item[]): readonly (readonly Item[])[] {
  const longer = items.flatMap((first, at) =>
    arrangementsOf(items.toSpliced(at, 1)).map((rest) => [first, ...rest]),
  );
  return [[], ...longer];
}

test('after overlapping commits have failed in any order, a row is what the others have stored', () => {
  const rows = [undefined, 'created', 'changed', undefined, 'changed'];
  for (const failed of arrangementsOf([...rows.keys()])) {
    const collection = new Collection<string>('services');
    collection.put('web', 'stored').apply();
    const undos = rows.map((row, at) => {
      collection.put('other', `row ${at}`).apply();
      return (row === undefined ? collection.delete('web') : collection.put('web', row)).apply();
    });
    for (const at of failed) undos[at]?.();
    const stored = ['stored', ...rows.filter((_, at) => !failed.includes(at))].at(-1);
    assert.equal(collection.get('web'), stored, `the commits ${failed.join(', ')} failed`);
    assert.equal(collection.get('other'), 'row 4');
  }
});
