/** Test helpers for a real node, and for the directories that receive its results. */
import assert from 'node:assert/strict';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { after, before } from 'node:test';
import { type CliOptions, runCli } from '../../cli/testing.ts';
import { writeTree } from '../../core/tasks/testing.ts';

export type Tree = Readonly<Record<string, string>>;

/** Returns the files below a directory. A link has the content `-> TARGET`. */
export function readTree(directory: string, { withOwnFiles = false } = {}): Tree {
  const files = fs
    .readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => !entry.isDirectory())
    .map((entry) => {
      const path = join(entry.parentPath, entry.name);
      const content = entry.isFile()
        ? fs.readFileSync(path, 'utf8')
        : `-> ${fs.readlinkSync(path)}`;
      return [relative(directory, path), content] as const;
    });
  return Object.fromEntries(files.filter(([path]) => withOwnFiles || !path.startsWith('.muster/')));
}

/** Returns the contents of the files that have been kept in a part of Muster's own directory. */
export function keptIn(directory: string, part = 'replaced'): readonly string[] {
  const replaced = join(directory, '.muster', part);
  return fs.existsSync(replaced) ? Object.values(readTree(replaced)).toSorted() : [];
}

/** Starts a node for the tests of a file. */
export function withNode() {
  // A loopback address unique to this test process, so that the default ports are free.
  const bind = `127.32.${(process.pid >> 8) % 256}.${process.pid % 256}`;
  const scratch = fs.realpathSync(fs.mkdtempSync(join(tmpdir(), 'delivery-')));
  const home = join(scratch, 'node');
  const optionsIn = (cwd: string, env: Tree = {}): CliOptions => ({
    home,
    cwd,
    env: { XDG_CACHE_HOME: join(scratch, 'cache'), ...env },
  });
  const muster = (cwd: string, ...args: string[]) => runCli(args, optionsIn(cwd));
  async function succeed(cwd: string, ...args: string[]) {
    const result = await muster(cwd, ...args);
    assert.equal(result.code, 0, result.stderr);
    return result;
  }
  before(() => succeed(scratch, 'system', 'up', '--detach', '--bind', bind));
  after(async () => {
    await muster(scratch, 'system', 'down', '--kill-tasks');
    fs.rmSync(scratch, { recursive: true, force: true });
  });
  /** Creates a directory with these files. Those with an interpreter line are executable. */
  function project(files: Tree = {}): string {
    const directory = fs.mkdtempSync(join(scratch, 'project-'));
    writeTree(directory, files);
    for (const [path, content] of Object.entries(files))
      if (content.startsWith('#!')) fs.chmodSync(join(directory, path), 0o755);
    return directory;
  }
  return { home, optionsIn, muster, succeed, project };
}
