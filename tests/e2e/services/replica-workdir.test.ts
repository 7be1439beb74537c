/** Tests that a service keeps its data with the runtimes for images that replica-files.test.ts omits. */
import { describe } from 'node:test';
import type { Machine } from '../support/machine.ts';
import { runtimeSkipReason, runtimes } from '../support/runtimes.ts';
import { serviceRuntimes, testServiceLife } from '../support/service-life.ts';

const { runc: _runc, ...engines } = runtimes;
const machines = {
  ...engines,
  async bwrap(machine: Machine) {
    await machine.expect('sh', '-c', 'mount --bind /dev/null "$(command -v runc)"');
    return {};
  },
};

for (const [runtime, prepare] of Object.entries(machines))
  describe(`the data of a service under ${runtime}`, { skip: runtimeSkipReason(runtime) }, () => {
    testServiceLife(
      { image: serviceRuntimes.image },
      { prepare: (node) => prepare(node.machine), canReboot: false },
    );
  });
