/** Shared setup for tests that use a test cluster. */
import { existsSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { after } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { TestClient } from '../../platform/http/testing/client.ts';
import { type TestCluster, type TestClusterOptions, testCluster } from './cluster.ts';

/** Starts a cluster and an API client for all tests of a file. Both stop after the last test. */
export async function startCluster(
  options?: TestClusterOptions,
): Promise<{ readonly cluster: TestCluster; readonly client: TestClient }> {
  const cluster = await testCluster(options);
  const client = new TestClient(cluster.apiServer);
  after(async () => {
    await client.close();
    await cluster.stop();
  });
  return { cluster, client };
}

/**
 * Waits until the controller has received the first byte of a task's stdin, so that a test can
 * interrupt it.
 */
export async function untilStdinComes({ home }: TestCluster, taskId: string): Promise<void> {
  const spool = join(home, 'stdin', taskId);
  await until('stdin arrives', () => existsSync(spool) && statSync(spool).size > 0);
}
