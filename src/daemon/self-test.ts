/** Runs the self-tests of the runtimes while no node is running. */

import { chmod, mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { selfTestOf } from '../core/worker/node/local-replicas.ts';
import type { SelfTest } from '../domain/runtimes/self-test.ts';
import type { DriverCapabilities } from '../execution/ports.ts';
import { findEngine } from '../execution/runtimes/engine/engine.ts';
import { testStorage } from '../execution/volumes/storage-test.ts';
import { createSystemClock } from '../lib/system/clock.ts';
import { useStandardUmask } from '../lib/system/current-process.ts';
import { userEnvironment } from '../lib/system/programs.ts';
import { removeTree } from '../lib/system/remove-tree.ts';
import { loadConfig } from '../platform/config/model/config.ts';
import { createWorkloads } from '../privileged/workloads.ts';

/** Starts a driver in a temporary directory. It boots no microVM, and creates no network in an engine. */
export async function runSelfTest(): Promise<SelfTest> {
  useStandardUmask();
  // Unlike /tmp, /var/tmp is usually on the same file system as the data directory.
  const makeIn = (parent: string) => mkdtemp(join(parent, 'muster-self-test-'));
  const home = await makeIn('/var/tmp').catch(() => makeIn(tmpdir()));
  await using cleanup = new AsyncDisposableStack();
  cleanup.defer(() => removeTree(home));
  await chmod(home, 0o711);
  const { driver } = createWorkloads({
    home,
    attemptsDirectory: join(home, 'attempts'),
    config: loadConfig({ flags: {}, env: { MUSTER_WORKER_ISOLATION_MAX: 'sandbox' }, file: null }),
    clock: createSystemClock(),
    log: { debug() {}, info() {}, warn() {}, error() {} },
  });
  cleanup.defer(() => driver.stop());
  const capabilities = await driver.start({ started() {}, exited() {} });
  const storage = await testStorage();
  const engine = capabilities.ownUid ? await findEngine(userEnvironment(), home) : null;
  return { ...selfTestOf(withEngine(capabilities, engine)), storage };
}

/** @param engine The engine, why there is none, or null if the node would not look for one. */
function withEngine(found: DriverCapabilities, engine: object | string | null): DriverCapabilities {
  if (engine === null) return found;
  return typeof engine === 'string'
    ? { ...found, limitations: [...found.limitations, { topic: 'container', reason: engine }] }
    : { ...found, isolationLevels: [...found.isolationLevels, 'container'] };
}
