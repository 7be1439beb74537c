/** Registers the scenario's steps as the tests of one machine. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { matrix } from '../matrix.ts';
import { scenario } from '../scenario.ts';
import { prepareBoot } from './boot.ts';
import { addImage } from './image.ts';
import { Machine } from './machine.ts';
import { type MachineKind, steps } from './machine-kind.ts';
import { checkOutcome } from './outcome.ts';
import { Owner } from './owner.ts';
import { writeReleases } from './release.ts';
import { createRoot } from './root-file-system.ts';

export function testMachine(name: keyof typeof matrix): void {
  const kind: MachineKind = matrix[name];
  describe(kind.title, () => {
    let owner: Owner;
    before(async () => {
      owner = new Owner(kind, new Machine({ isEmulated: kind.host === 'vm' }));
      assert.equal(process.arch, 'x64', 'the machine matrix needs an x86-64 host');
      await owner.machine.start(async (directory) => {
        const root = join(directory, 'root');
        await createRoot(kind, root);
        await addImage(kind.distribution.architecture, root);
        await writeReleases(kind, join(root, 'srv', 'release'));
        return await prepareBoot(kind, root);
      });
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
