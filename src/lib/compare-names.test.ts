/** Tests for natural sort order and name similarity. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../tests/support/properties.ts';
import { compareNames } from './compare-names.ts';
import { mostSimilar } from './suggestions.ts';

test('names are sorted in natural order', () => {
  const sorted = [
    'nas',
    'pi',
    'pi-1',
    'pi-2',
    'pi-02-b',
    'pi-10',
    'pi-10-a',
    'rack1-2',
    'rack1-10',
  ];
  assert.deepEqual(sorted.toReversed().toSorted(compareNames), [
    'nas',
    'pi',
    'pi-1',
    'pi-02-b',
    'pi-2',
    'pi-10',
    'pi-10-a',
    'rack1-2',
    'rack1-10',
  ]);
});

test('the sort order does not depend on the input order', async () => {
  const name = fc.stringMatching(/^[ab0-3-]{0,7}$/);
  await fc.assert(
    fc.property(fc.uniqueArray(name, { maxLength: 12 }), (names) => {
      const sorted = names.toSorted(compareNames);
      assert.deepEqual(names.toReversed().toSorted(compareNames), sorted);
      for (const [index, one] of sorted.entries()) {
        for (const later of sorted.slice(index + 1)) {
          assert.ok(compareNames(one, later) < 0, `${one} before ${later}`);
          assert.ok(compareNames(later, one) > 0, `${later} after ${one}`);
        }
      }
    }),
    { numRuns: 2000 },
  );
});

/**
 * Reference implementation of the edit distance, written directly from its recursive definition.
 */
function distance(one: string, other: string): number {
  const ends = [one.length, other.length].includes(0);
  if (ends) return one.length + other.length;
  const isSame = one.at(-1) === other.at(-1);
  const isSwapped = one.length > 1 && one.at(-1) === other.at(-2) && one.at(-2) === other.at(-1);
  return Math.min(
    distance(one.slice(0, -1), other.slice(0, -1)) + (isSame ? 0 : 1),
    distance(one.slice(0, -1), other) + 1,
    distance(one, other.slice(0, -1)) + 1,
    isSwapped ? distance(one.slice(0, -2), other.slice(0, -2)) + 1 : Number.POSITIVE_INFINITY,
  );
}

test('names match if they are at most 3 edits apart and more than 40% similar', async () => {
  const text = fc.stringMatching(/^[abc]{1,6}$/);
  await fc.assert(
    fc.property(text, text, (one, other) => {
      const edits = distance(one, other);
      const length = Math.max(one.length, other.length);
      const isSimilar = edits <= 3 && (length - edits) / length > 0.4;
      assert.equal(mostSimilar(one, [other]), isSimilar ? other : undefined, `${one} ${other}`);
    }),
    { numRuns: 500 },
  );
});
