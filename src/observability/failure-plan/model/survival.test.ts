/** Tests the advice that leads an application to survive the loss of its machine. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type SurvivalFacts, survivalOf } from './survival.ts';

test('each answer has the command for the next step', () => {
  let facts: SurvivalFacts = {
    name: 'shop',
    hasOtherWorker: false,
    keepsController: false,
    hasRedundantControllers: false,
    spareNodes: ['nas', 'pi'],
    obstacle: null,
    data: { node: 'main', standby: 'nas' },
  };
  assert.equal(
    survivalOf({ ...facts, hasOtherWorker: true, backup: { to: 'nas', ageMs: 60_000 } }).reason,
    'it would stop with main; its backup to nas is 1m old, and can be restored',
  );
  const copy = { state: 'ok', failover: 'manual', every_ms: 60_000 } as const;
  const steps: readonly (readonly [Partial<SurvivalFacts>, string, string | null])[] = [
    [{}, 'no', 'muster nodes invite'],
    [{ hasOtherWorker: true }, 'no', 'muster volumes replicate shop --to nas'],
    [{ replication: copy }, 'no', 'muster controllers add nas pi'],
    [
      { keepsController: true, hasRedundantControllers: true },
      'manual',
      'muster volumes replicate shop --failover auto',
    ],
    [{ nodeWithoutFreezer: 'nas' }, 'manual', null],
    [{ replication: undefined }, 'no', 'muster volumes replicate shop --to nas'],
    [
      { nodeWithoutFreezer: undefined },
      'no',
      'muster volumes replicate shop --to nas --failover auto',
    ],
    [{ replication: { ...copy, failover: 'auto' } }, 'yes', null],
    [{ replication: { ...copy, state: 'late' } }, 'no', 'muster volumes replicate shop'],
    [{ replication: { ...copy, to: null } }, 'no', 'muster volumes replicate shop --off'],
    [{ replication: { ...copy, state: 'held' } }, 'no', null],
    [{ obstacle: 'it uses a device' }, 'no', null],
  ];
  for (const [change, ...expected] of steps) {
    facts = { ...facts, ...change };
    const { survives, command } = survivalOf(facts);
    assert.deepEqual([survives, command], expected);
  }
});
