/** Benchmark of the nightly backup of a library that has not changed. */
import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { chownSync, mkdirSync, writeFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { programArguments } from '../src/lib/subprocess.ts';
import { ensurePackages } from '../tests/setup/prepare.js';
import { median, spread } from './support/median.ts';
import { startNode } from './support/node.ts';
import { record } from './support/results.ts';

const execute = promisify(execFile);
const albums = 500;
const photosPerAlbum = 200;
const rounds = 3;
const password = 'the password of the benchmark';
const ownerId = 1500;

function createProject(directory: string): void {
  for (let album = 0; album < albums; album++) {
    const path = join(directory, 'photos', String(album));
    mkdirSync(path, { recursive: true });
    for (let photo = 0; photo < photosPerAlbum; photo++)
      writeFileSync(join(path, `${photo}.jpg`), randomBytes(512));
  }
  for (const path of [directory, join(directory, 'photos')]) chownSync(path, ownerId, ownerId);
  const app = { command: ['sleep', '3000'], volumes: ['./photos:/photos'] };
  writeFileSync(join(directory, 'compose.yaml'), JSON.stringify({ services: { app } }));
}

/** Times a repeated backup of 100,000 live files, in turns with restic's backup and check. It needs root. */
export async function run(): Promise<void> {
  await ensurePackages(['restic', 'rsync']);
  await using cleanup = new AsyncDisposableStack();
  const directory = await mkdtemp('/var/tmp/muster-bench-');
  cleanup.defer(() => rm(directory, { recursive: true }));
  const cwd = join(directory, 'library');
  createProject(cwd);
  const node = await startNode('127.0.77.1');
  cleanup.defer(() => node.stop());
  const env = {
    PATH: '/usr/bin:/bin',
    HOME: directory,
    MUSTER_HOME: node.home,
    RESTIC_PASSWORD: password,
  };
  const timed = async (program: string, ...args: readonly string[]) => {
    const startMs = performance.now();
    const running = execute(program, args, { env, cwd });
    running.child.stdin?.end(password);
    await running;
    return Math.round(performance.now() - startMs);
  };
  const main = programArguments(import.meta.resolve('../src/main.ts'));
  const muster = (...args: readonly string[]) => timed(process.execPath, ...main, ...args);
  const restic = (...args: readonly string[]) => timed('restic', '-r', '../plain', ...args);
  await muster('secrets', 'set', 'PASSWORD');
  await muster('deploy', '-f', 'compose.yaml', '--yes');
  cleanup.defer(async () => void (await muster('projects', 'remove', 'library', '--yes')));
  const options = ['--to', join(directory, 'muster'), '--password-secret', 'PASSWORD'];
  await muster('backup', 'library', '--live', './photos', ...options);
  await restic('init');
  await restic('backup', 'photos');

  const ratios = [];
  for (let round = 0; round < rounds; round++) {
    const resticMs = (await restic('backup', 'photos')) + (await restic('check'));
    const ms = await muster('backup', 'library');
    console.log(`${ms} ms; restic's backup and check: ${resticMs} ms`);
    ratios.push(ms / resticMs);
  }
  console.log(`${spread(ratios)} × as long as restic`);
  const name =
    "A repeated backup of 100,000 live files: time relative to restic's backup and check";
  record(name, median(ratios), '×', { max: 1.5 });
}
