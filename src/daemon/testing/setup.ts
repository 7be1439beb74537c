import { existsSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { after } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { TestClient } from '../../platform/http/testing/client.ts';
import { type TestCluster, type TestClusterOptions, testCluster } from './cluster.ts';

/** A cluster for all tests of a file, and a client of its door; both end with the file. */
export async function startCluster(
  options?: TestClusterOptions,
): Promise<{ readonly cluster: TestCluster; readonly client: TestClient }> {
  const cluster = await testCluster(options);
  const client = new TestClient(cluster.door);
  after(async () => {
    await client.close();
    await cluster.stop();
  });
  return { cluster, client };
}

/** Until the controller has the first byte of a task's stdin, there is nothing that could break off. */
export async function untilStdinComes({ home }: TestCluster, taskId: string): Promise<void> {
  const spool = join(home, 'stdin', taskId);
  await until('the stdin comes', () => existsSync(spool) && statSync(spool).size > 0);
}
