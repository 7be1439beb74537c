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

  // These two tests run only on the host: the guest has one processor, and no database servers.
  const options = `--concurrent --max-concurrency=2 -t '^(?!.*(reserves whole CPUs|runs PostgreSQL))'`;
  for (const name of ['driver-exec', 'driver-oci'])
    test(name, () => runTests(guest, `tests/conformance/${name}.test.ts`, options));
});
