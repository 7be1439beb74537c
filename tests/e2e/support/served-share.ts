/** A cluster in which the controller serves a writable share named `lab` to the worker `rig`. */
import assert from 'node:assert/strict';
import { hash, randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { chown, mkdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { isTerminal } from '../../../src/domain/tasks/states.ts';
import { findProgram, findSftpServer } from '../../../src/lib/system/programs.ts';
import { until } from '../../support/until.ts';
import type { TestBed } from './test-bed.ts';

export const skipReason =
  !(findProgram('sshfs') && findSftpServer()) && 'needs sshfs and sftp-server';
export const shareOwner = 12_345;

export type ServedShare = Awaited<ReturnType<typeof serveShare>>;

export async function serveShare(bed: TestBed) {
  const [nas, rig] = await bed.cluster(['nas', 'rig']);
  const directory = join(bed.directory, 'lab');
  await mkdir(directory, 0o700);
  await chown(directory, shareOwner, shareOwner);
  const at = (name: string) => join(directory, name);
  const share = (...flags: string[]) =>
    nas.expect('shares', 'create', directory, '--as', 'lab', '--serve', '--write', ...flags);
  await share('--no-locks');

  /** Submits a script that runs in the share on `rig`, and resolves once it has created the marker. */
  async function start(marker: string, script: string): Promise<string> {
    const id = await nas.submit(
      ['--on', 'rig', '--cpus', '0.1', '--mount', 'lab:/lab:rw'],
      'sh',
      '-c',
      `cd /lab; ${script}`,
    );
    await until(`the task has created ${marker}`, () => existsSync(at(marker)));
    return id;
  }
  const ended = (id: string) => nas.untilTask(id, 'has ended', ({ state }) => isTerminal(state));

  /** Checks that a file, which is half read when the disturbance begins, is read correctly by one attempt. */
  async function readDuring(disturb: () => Promise<void>) {
    const content = randomBytes(8 << 20);
    await writeFile(at('large'), content, { mode: 0o644 });
    const id = await start(
      'half',
      `{ head -c 4M; touch half; until [ -e go ]; do sleep 0.1; done; cat; } <large | sha256sum >sum`,
    );
    await disturb();
    await writeFile(at('go'), '');
    const { state, attempt } = await ended(id);
    assert.deepEqual([state, attempt], ['completed', 1]);
    assert.equal(await readFile(at('sum'), 'utf8'), `${hash('sha256', content)}  -\n`);
  }
  return { nas, rig, at, share, start, ended, readDuring };
}
