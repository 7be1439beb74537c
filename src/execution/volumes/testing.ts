/** Nodes that run real volume jobs, for tests that have root. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import type { TestContext } from 'node:test';
import { createSystemClock } from '../../lib/system/clock.ts';
import { adminOf } from '../mounts/share-identity.ts';
import { JobOutputDecoder } from './model/job-output.ts';
import type { VolumeJob } from './model/jobs.ts';
import { SandboxedVolumeJobs } from './volume-jobs.ts';
import { VolumeDirectories } from './volumes.ts';

export const repository = { kind: 'managed', location: 'shop', password: 'pw' } as const;
export const backup = { action: 'backup', tags: [], host: 'muster' } as const;

export const shell = (script: string, cwd: string) =>
  String(execFileSync('sh', ['-ec', script], { cwd }));

/** Mounts a small file system, so that a flush is quick and a test can fill it. */
export function newDisk(t: TestContext, size = '320m'): string {
  const root = mkdtempSync(join(tmpdir(), 'copies-'));
  shell(`mount -t tmpfs -o size=${size},mode=711 copies ${root}`, '/');
  t.after(() => void shell(`umount -l ${root}; rmdir ${root}`, '/'));
  return root;
}

export function newNode(t: TestContext, size?: string) {
  const root = newDisk(t, size);
  const clock = createSystemClock();
  const volumes = new VolumeDirectories(root);
  const pids: number[] = [];
  const driver = { check: async () => null, pidsOf: async () => pids };
  const jobs = new SandboxedVolumeJobs({ volumes, driver, clock, hostNetwork: 'permitted' });
  const run = async (job: VolumeJob, input = new PassThrough().end(), output?: PassThrough) => {
    const decoder = new JobOutputDecoder();
    const frames: AsyncIterable<Buffer> = await jobs.run(job, input);
    const chunks: Buffer[] = [];
    try {
      for await (const frame of frames)
        for (const chunk of decoder.push(frame)) {
          chunks.push(chunk);
          output?.write(chunk);
        }
    } finally {
      output?.end();
    }
    decoder.end();
    return Buffer.concat(chunks);
  };
  return { root, volumes, pids, run, copy: join(volumes.path, '.copies', 'c') };
}

/**
 * Saves a project's directory that is larger than the system disk, and restores it in place.
 * @param mount A script that mounts a file system at `shop`.
 */
export async function checkDirectRestore(t: TestContext, mount: string): Promise<void> {
  const { run, volumes } = newNode(t, '4m');
  const disk = newDisk(t);
  const source = join(disk, 'shop');
  const stored = join(volumes.path, '.backups');
  shell(`mkdir -p shop stored ${stored}; mount --bind stored ${stored}; ${mount}`, disk);
  shell(
    `mkdir -pm 700 db photos; echo then >db/table; ln -s table db/link; mkfifo db/pipe
      mkdir db/empty; for name in $(seq 60); do head -c 100k /dev/urandom >photos/$name; done
      chown -hR 999:70 db`,
    source,
  );
  const path = { source, project: 'shop', identity: adminOf(source) };
  const data = { id: 'c', names: [], paths: [{ name: 'p', ...path }], live: ['p'] };
  await run({ action: 'prepare', repository });
  await run({ ...backup, at: Date.now(), repository, data });
  shell('touch db/a.tmp', source);
  const listing = () =>
    shell("find . -printf '%p %y %U:%G %m\\n' | sort; cksum db/table photos/*", source);
  const expected = listing();
  shell(
    `echo now | tee db/table db/log photos/1; mkdir -p db/new/inner copy/snapshots
    touch copy/snapshots/1a; rm db/link; mkdir db/link`,
    source,
  );

  const place = { part: 'p', aside: 'old', is_file: false, is_direct: true, ...path };
  const target = { ...place, kept: ['**/*.tmp'], in_place: 'delete' } as const;
  const restore = { action: 'restore', id: 'r', volumes: [], targets: [target] } as const;
  await assert.rejects(
    run({ ...restore, phase: 'prepare', targets: [{ ...target, in_place: 'wait' }] }),
    { details: /no longer empty/ },
  );
  await assert.rejects(
    run({ ...restore, phase: 'check', targets: [{ ...target, snapshot: '1a' }] }),
    /its own repository/,
  );
  for (const phase of ['locate', 'check', 'prepare', 'clear'] as const)
    await run({ ...restore, phase });
  const parts = { parts: ['p'], filter: 'include', patterns: ['p'] } as const;
  const fetch = { action: 'fetch', repository, snapshot: 'latest', ...parts, target } as const;
  // The directory db/link fails the first fetch of restic 0.14. The second finds the files of the first.
  await run({ ...fetch, into: 'interrupted' }).catch(() => undefined);
  await run({ ...fetch, into: 'r' });
  for (const phase of ['clear', 'apply'] as const) await run({ ...restore, phase });
  assert.equal(listing(), expected);
  const confined = { ...target, identity: { ...path.identity, kind: 'writer' } } as const;
  await assert.rejects(run({ ...fetch, into: 'share', target: confined }), /in place/);
}
