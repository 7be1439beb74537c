/** Runs the example in the Rust client's README that needs the `native-tls` crate. */
import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { startMuster } from '../../browser/muster-home.ts';
import { runExample, rustTlsExample } from '../../package/client-examples.ts';

const address = '127.64.0.4';

test('the Rust client connects over TLS as its README shows', async (context) => {
  const directory = await mkdtemp(join(tmpdir(), 'rust-tls-'));
  context.after(() => rm(directory, { recursive: true }));
  const node = await startMuster(address);
  context.after(() => node.stop());
  await writeFile(join(directory, 'ca.pem'), await node.muster('ca', 'show', '--pem'));
  const key = await node.muster('keys', 'create', '--role', 'submitter', '--name', 'rust', '-q');
  const env = { ...process.env, MUSTER_API_KEY: key.trim() };
  const { printed, documented } = await runExample(rustTlsExample, { directory, address, env });
  assert.deepEqual(printed, documented);
});
