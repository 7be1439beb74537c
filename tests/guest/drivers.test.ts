/** Runs the driver's conformance suite on cgroup v2. */
import { after, before, describe, test } from 'node:test';
import { Guest } from './support/guest.ts';
import { runTests, sources } from './support/run-tests.ts';

describe('the conformance suite on cgroup v2', () => {
  let guest: Guest;
  before(async () => {
    guest = await Guest.boot({ mounts: sources });
  });
  after(() => guest.remove());

  // The guest has one processor, so it cannot show pinning.
  const options = `--concurrent --max-concurrency=2 -t '^(?!.*reserves whole CPUs)'`;
  for (const name of ['driver-exec', 'driver-oci'])
    test(name, () => runTests(guest, `tests/conformance/${name}.test.ts`, options));
});
