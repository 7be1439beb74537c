/** Nodes that run real volume jobs, for tests that have root. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import type { TestContext } from 'node:test';
import { createSystemClock } from '../../lib/system/clock.ts';
import { JobOutputDecoder } from './model/job-output.ts';
import type { VolumeJob } from './model/jobs.ts';
import { SandboxedVolumeJobs } from './volume-jobs.ts';
import { VolumeDirectories } from './volumes.ts';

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
  const [root, clock] = [newDisk(t, size), createSystemClock()];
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
