/** Tests a second sender of stdin while the first stream is being copied to the other controllers. */
import assert from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { test } from 'node:test';
import { type StdinDeps, StdinSpool } from './stdin-spool.ts';
import type { Sender } from './uploads.ts';

test('stdin is reported as already sent only once it would survive a failover', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'stdin-spool-'));
  t.after(() => rm(directory, { recursive: true }));
  const copying = Promise.withResolvers<void>();
  const copied = Promise.withResolvers<void>();
  const put = async (_: string, content: Readable) => {
    await content.toArray();
    copying.resolve();
    await copied.promise;
  };
  const deps: unknown = {
    directory,
    queue: { watch: () => () => {}, task: async () => ({ state: 'running' }) },
    disk: { charge() {} },
    store: { async commit() {} },
    blobs: { put },
    hasSeveralControllers: () => true,
  };
  // `write` uses only these dependencies.
  const spool = new StdinSpool(deps as StdinDeps);
  // Only `charge` reads the sender.
  const send = () => spool.write('task', Readable.from([Buffer.from('input')]), {} as Sender);
  const first = send();
  await copying.promise;
  await assert.rejects(send(), { code: 'UNAVAILABLE' });
  copied.resolve();
  await first;
  await assert.rejects(send(), { code: 'CONFLICT' });
});
