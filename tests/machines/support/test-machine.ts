/** Registers the scenario's steps as the tests of one machine. */
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { matrix } from '../matrix.ts';
import { scenario } from '../scenario.ts';
import { Machine } from './machine.ts';
import { type MachineKind, steps } from './machine-kind.ts';
import { checkOutcome } from './outcome.ts';
import { Owner } from './owner.ts';
import { startMachine } from './start-machine.ts';

export function testMachine(name: keyof typeof matrix): void {
  const kind: MachineKind = matrix[name];
  describe(kind.title, () => {
    let owner: Owner;
    before(async () => {
      owner = new Owner(kind, new Machine({ isEmulated: kind.host === 'vm' }));
      assert.equal(process.arch, 'x64', 'the machine matrix needs an x86-64 host');
      await startMachine(owner);
    });
    after(() => owner.machine.remove());

    for (const [step] of steps) {
      const expected = kind.outcomes[step];
      test(`${step}: ${expected?.type ?? 'works'}`, async () => {
        assert.ok(step === 'install' || owner.completed.has('install'), 'Muster is not installed');
        if (await checkOutcome(expected, () => scenario[step](owner))) owner.completed.add(step);
      });
    }
  });
}
