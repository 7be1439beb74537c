/** Tests that no way of reading an input follows a link out of the directory, even a new link. */
import assert from 'node:assert/strict';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { writeTree } from '../core/tasks/testing.ts';
import { startCluster } from '../daemon/testing/setup.ts';
import { confineReads } from './confined-reads.ts';
import { connect } from './connect.ts';
import { describeFile, hashFile, inspectFile, readSmallInput, uploadFile } from './files.ts';
import { scanInputDirectory } from './sync/scan.ts';
import { uploadArchives } from './sync/sync-directory.ts';

const { cluster } = await startCluster();

for (const target of ['private', 'results', 'batch-2'])
  test(`a directory that has become a link to ${target} is not read`, async (t) => {
    const top = fs.realpathSync(fs.mkdtempSync(join(tmpdir(), 'confined-')));
    t.after(() => fs.rmSync(top, { recursive: true }));
    const client = await connect({ socketPath: join(cluster.home, 'muster.sock') });
    t.after(() => client.close());
    writeTree(top, { 'batch/in/a': 'public', [`${target}/a`]: 'secret', 'results/b': '' });
    const path = join(top, 'batch/in/a');
    const outside = await describeFile(join(top, target, 'a'), 'a');
    using _ = confineReads(join(top, 'batch'), join(top, 'results'));
    const scanned = scanInputDirectory(join(top, 'batch'));
    assert.equal(String(readSmallInput(path, 6)), 'public');
    assert.equal((await hashFile(join(top, 'results/b'))).size_bytes, 0);

    fs.rmSync(join(top, 'batch/in'), { recursive: true });
    fs.symlinkSync(join(top, target), join(top, 'batch/in'));
    const options = { cacheDirectory: join(top, 'cache') };
    for (const read of [
      async () => readSmallInput(path, 6),
      () => inspectFile(path, 'a'),
      () => hashFile(path),
      () => uploadFile(client, path, outside),
      () => uploadArchives(client, scanned, Date.now(), options),
      () => uploadArchives(client, scanInputDirectory(join(top, 'batch')), Date.now(), options),
    ])
      await assert.rejects(read, /leads out of the directory/, String(read));
    assert.equal(await client.hasBlob(outside.sha256), false);
  });
