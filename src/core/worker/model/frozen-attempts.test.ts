/** Tests which health checks overlap a pause. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FrozenAttempts } from './frozen-attempts.ts';

test('only a probe that overlaps a pause of its own attempt is affected', () => {
  const frozen = new FrozenAttempts();
  const before = frozen.watch('a.1');
  const thaw = frozen.add(['a.1']);
  const during = frozen.watch('a.1');
  const other = frozen.watch('b.1');
  thaw();
  const watches = [before, during, other, frozen.watch('a.1')];
  assert.deepEqual(
    watches.map(({ wasFrozen }) => wasFrozen),
    [true, true, false, false],
  );
});
