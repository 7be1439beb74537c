/** Starts nodes that use the first NVIDIA GPU of this machine, and the PyTorch of its `python3`. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { copyFile } from 'node:fs/promises';
import { join } from 'node:path';
import { hiddenOnPath } from '../../src/domain/runtimes/opt-directories.ts';
import type { Ended } from '../e2e/support/execute.ts';
import type { MusterNode } from '../e2e/support/muster-node.ts';
import type { TestBed } from '../e2e/support/test-bed.ts';

const nobody = 65_534;

export const nodeKinds = {
  'as root': { hasSandbox: true },
  'as root, without a sandbox': { hasSandbox: false },
  'as a user': { uid: nobody, hasSandbox: true },
  'as a user, with Landlock': { uid: nobody, hasSandbox: false },
} as const;

/** The command that runs a function of programs.py. */
export const python = ['python3', 'programs.py'] as const;

export interface Rig {
  readonly node: MusterNode;
  /** Contains programs.py. */
  readonly directory: string;
  /** Runs a command of Muster in `directory`. */
  muster(this: void, ...args: readonly string[]): Promise<Ended>;
  /** Like `muster`, but asserts success, and returns stdout. */
  expect(this: void, ...args: readonly string[]): Promise<string>;
}

/** Reads fields of the GPU, in MiB where they are sizes. */
export function query(fields: string): string {
  const args = [`--query-gpu=${fields}`, '--format=csv,noheader,nounits', '--id=0'];
  return execFileSync('nvidia-smi', args, { encoding: 'utf8' }).trim();
}

export async function startRig(
  bed: TestBed,
  { uid, hasSandbox }: { readonly uid?: number; readonly hasSandbox: boolean },
): Promise<Rig> {
  const name = `rig${bed.nodes.length}`;
  const node = await bed.node(name);
  const directory = await bed.sharedDirectory(`${name}-project`);
  await copyFile(join(import.meta.dirname, 'programs.py'), join(directory, 'programs.py'));
  if (!hasSandbox)
    await node.machine.expect('sh', '-c', 'mount --bind /dev/null "$(command -v bwrap)"');
  const { PATH = '' } = process.env;
  const inOpt = execFileSync('python3', ['-c', 'import sys; print(sys.base_prefix)'], {
    encoding: 'utf8',
  });
  const env = {
    PATH,
    CUDA_VISIBLE_DEVICES: '0',
    MUSTER_MEMORY_LEND_GPU: '128m',
    MUSTER_WORKER_OPT_DIRECTORIES: hiddenOnPath(`${PATH}:${inOpt.trim()}`, []).join(),
  };
  if (uid !== undefined) await node.machine.expect('install', '-d', '-o', String(uid), node.home);
  await node.up({ env, ...(uid !== undefined && { uid }) });
  const muster: Rig['muster'] = (...args) =>
    node.start(args, { cwd: directory, isLongRunning: true }).ended;
  return {
    node,
    directory,
    muster,
    async expect(...args) {
      const { exitCode, stdout, stderr } = await muster(...args);
      assert.equal(exitCode, 0, `muster ${args.join(' ')}\n${stdout}${stderr}`);
      return stdout.trim();
    },
  };
}
