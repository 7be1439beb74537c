/** A real node and temporary project directories, for the tests of `--sync` and `--setup`. */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { runCli } from '../../cli/testing.ts';

/** Writes files by their relative paths. A file that starts with `#!` is executable. */
export function writeTree(root: string, files: Readonly<Record<string, string>>): void {
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text, { mode: text.startsWith('#!') ? 0o755 : 0o644 });
  }
}

/** @param subnet The second byte of the node's loopback address. */
export function syncNode(subnet: number) {
  const directory = mkdtempSync(join(tmpdir(), 'muster-sync-'));
  const home = join(directory, 'home');
  const cacheHome = join(directory, 'cache');
  const bind = `127.${subnet}.${(process.pid >> 8) % 256}.${process.pid % 256}`;
  const env = { XDG_CACHE_HOME: cacheHome, MUSTER_WORKER_CPUS: '4' };
  const muster = (cwd: string, ...args: readonly string[]) => runCli(args, { home, cwd, env });
  /** Resolves with the output of a command that must succeed. */
  async function succeed(cwd: string, ...args: readonly string[]) {
    const result = await muster(cwd, ...args);
    assert.equal(result.code, 0, result.stderr);
    return result;
  }
  return {
    home,
    cacheHome,
    muster,
    succeed,
    async succeedWithStdin(cwd: string, stdin: string, ...args: readonly string[]) {
      const { code, stderr } = await runCli(args, { home, cwd, env, stdin });
      assert.equal(code, 0, stderr);
    },
    start: () => succeed(directory, 'up', '--detach', '--bind', bind, '--name', 'rig'),
    async stop() {
      await muster(directory, 'down', '--kill-tasks');
      rmSync(directory, { recursive: true, force: true });
    },
    project(files: Readonly<Record<string, string>>): string {
      const root = mkdtempSync(join(directory, 'project-'));
      writeTree(root, files);
      return root;
    },
  };
}
