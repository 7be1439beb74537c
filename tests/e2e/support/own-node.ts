/** A machine on which one user, who may be root, runs both a node and the commands. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { writeTree } from '../../../src/core/tasks/testing.ts';
import { musterCommand } from '../../support/muster-program.ts';
import type { Ended } from './execute.ts';
import type { TestBed } from './test-bed.ts';

/** The uids of the two kinds of node. */
export const nodeUsers = { 'with root': 0, 'without root': 65_534 } as const;

export interface OwnNode {
  /** Creates a directory of the user with these files. */
  project(files: Readonly<Record<string, string>>): string;
  /** Runs a program as the user, with the umask 022. `muster` is the program under test. */
  run(cwd: string, program: string, ...args: readonly string[]): Promise<Ended>;
}

/** The machine has its own network and process ids, so the node can signal no process outside it. */
export async function startOwnNode(bed: TestBed, uid: number): Promise<OwnNode> {
  const node = await bed.node(`uid-${uid}`);
  const { machine } = node;
  const home = join(machine.directory, 'user');
  const give = (path: string) => execFileSync('chown', ['-R', `${uid}:${uid}`, path]);
  for (const path of [home, node.home]) {
    mkdirSync(path, { mode: 0o711 });
    give(path);
  }
  await node.up({ ...(uid !== 0 && { uid }), env: { HOME: home } });
  const user = [`--reuid=${uid}`, `--regid=${uid}`, '--clear-groups'];
  const env = { HOME: home, MUSTER_HOME: node.home, LC_ALL: 'C', SHELL: '/bin/sh' };
  return {
    project(files) {
      const directory = mkdtempSync(join(home, 'project-'));
      writeTree(directory, files);
      give(directory);
      return directory;
    },
    run(cwd, program, ...args) {
      const command = [...(program === 'muster' ? musterCommand : [program]), ...args];
      const shell = ['sh', '-c', 'umask 022; exec "$@"', 'sh'];
      return machine.execute('setpriv', [...user, ...shell, ...command], { cwd, env });
    },
  };
}
