/** Runs a file of the driver's conformance suite in a guest of its own. */
import { test } from 'node:test';
import { Guest } from './guest.ts';
import { runTests, sources } from './run-tests.ts';

// These two tests run only on the host: the guest has one processor, and no database servers.
const options = `--concurrent --max-concurrency=2 -t '^(?!.*(reserves whole CPUs|runs PostgreSQL))'`;

/** @param name A file in `tests/conformance`, without `.test.ts`. */
export function testConformance(name: string): void {
  test(`${name} passes on cgroup v2`, async () => {
    const guest = await Guest.boot({ mounts: sources });
    try {
      await runTests(guest, `tests/conformance/${name}.test.ts`, options);
    } finally {
      await guest.remove();
    }
  });
}
