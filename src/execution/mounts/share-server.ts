/** Serves one path of a share with OpenSSH's sftp-server. See src/apps/shares/README.md. */
import { dirname, join } from 'node:path';
import { descriptorsPath, exportPath } from '../../domain/nodes/shares.ts';
import { MusterError, succeeds } from '../../lib/errors.ts';
import { Directory } from '../../lib/linux/directory.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import { isAlive, type ProcessIdentity, readBootId } from '../../lib/system/process-table.ts';
import { findSftpServer, runProgram } from '../../lib/system/programs.ts';
import { serviceUids } from '../../lib/system/service-users.ts';
import type { MountOptions } from '../ports.ts';
import { stageSharedPath } from './bind-mounts.ts';
import { MountStage } from './mount-stage.ts';
import type { PathClaims } from './path-claims.ts';
import { acceptGateway, asShareUser, startShareSandbox } from './share-sandbox.ts';

const recordPrefix = 'share-writer-';
const adoptedPollMs = 5000;

interface ShareServerDeps {
  readonly attemptsDirectory: string;
  /** Holds a record of each server that can write, from which the next session restores its claim. */
  readonly runDirectory: string;
  readonly claims: PathClaims;
  readonly clock: Clock;
  readonly log: Log;
}

export class ShareServers {
  readonly #deps: ShareServerDeps;

  constructor(deps: ShareServerDeps) {
    this.#deps = deps;
  }

  /** Restores the claims of the servers that an earlier session started. */
  async adopt(): Promise<void> {
    const { runDirectory, claims, clock } = this.#deps;
    using run = Directory.open(runDirectory);
    const bootId = await readBootId();
    for (const name of (await run.list()).filter((it) => it.startsWith(recordPrefix))) {
      const text = String((await run.read(name, 1 << 16))?.bytes);
      // Only root can write this file. It is incomplete after a power cut.
      const writer = text.endsWith('}') && (JSON.parse(text) as ProcessIdentity & { path: string });
      if (writer) claims.adopt(name, [writer.path]);
      const check = () => {
        if (writer && isAlive(writer, bootId)) clock.after(adoptedPollMs, check);
        else void succeeds(this.#release(name));
      };
      check();
    }
  }

  /** See `ShareExports.serve`. The path must contain no symbolic link. */
  async serve(socket: string, path: string, options: MountOptions) {
    const { runDirectory, claims, log } = this.#deps;
    const name = `${recordPrefix}${socket}`;
    using tunnel = await acceptGateway(socket);
    const program = findSftpServer();
    if (program === undefined)
      throw new MusterError(
        'UNSATISFIABLE',
        'sftp-server is not installed on the serving node: run sudo muster setup there',
      );
    try {
      if (options.writable) claims.add(name, { writable: [path], resolved: [] });
      const { source, isFile, owner } = await stageSharedPath(
        this.#stageOf(name),
        path,
        options,
        serviceUids.shares,
      );
      const args = [
        ...(await filesOf(program)).flatMap((it) => ['--ro-bind-try', it, it]),
        ...['--uid', String(serviceUids.shares), '--gid', String(serviceUids.shares)],
        // Clients compare open files by these links. Without an init process, `self` becomes the server.
        ...['--as-pid-1', '--ro-bind', '/proc/self/fd', descriptorsPath],
        ...[options.writable ? '--bind' : '--ro-bind', source, exportPath, '--remount-ro', '/'],
        // The task's own umask has already been applied.
        ...['--', program, '-u', '0', ...(options.writable ? [] : ['-R'])],
      ];
      const { child, identity, errors } = await startShareSandbox(args, tunnel, [], owner);
      child.once('exit', () => {
        if (errors()) log.warn('the SFTP server of a share failed', { path, problem: errors() });
        void succeeds(this.#release(name));
      });
      using run = Directory.open(runDirectory);
      if (options.writable) await run.writeFile(name, JSON.stringify({ ...identity, path }), 0o600);
      return { isFile };
    } catch (error) {
      await this.#release(name);
      throw error;
    }
  }

  /** Like that of a volume job, the stage is removed when the node starts. The sandbox keeps its mount. */
  #stageOf(name: string): string {
    return join(this.#deps.attemptsDirectory, 'volumes', `job-${name}`);
  }

  async #release(name: string): Promise<void> {
    this.#deps.claims.release(name);
    MountStage.remove(this.#stageOf(name));
    using run = Directory.find(this.#deps.runDirectory);
    await run?.remove(name);
  }
}

/** Lists a program and its libraries. A client can read every file in the sandbox, so it has no others. */
async function filesOf(program: string): Promise<readonly string[]> {
  const listing = await runProgram('setpriv', [...asShareUser(), 'ldd', program], { cwd: '/' });
  const libraries = listing.match(/\/\S+/g) ?? [];
  // Before version 2.34, glibc loads this module to read /etc/passwd.
  const modules = libraries.map((path) => join(dirname(path), 'libnss_files.so.2'));
  return [...new Set([program, ...libraries, ...modules])];
}
