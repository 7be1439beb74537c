/** The daemon's proxies for the adapters that run in the privileged process. */

import { Duplex, PassThrough } from 'node:stream';
import type { ExitSummary } from '../../core/task-files/ports/attempt-directories.ts';
import { hostPathOf, missingShare } from '../../domain/nodes/shares.ts';
import type { AttemptKey, TerminalRequest, Terminals } from '../../execution/ports.ts';
import type { Pty, TerminalSize } from '../../execution/pty/ports.ts';
import { MusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Workloads } from '../workloads.ts';
import type { PrivilegedConnection } from './connection.ts';
import { remoteDirectories } from './remote-directories.ts';
import { RemoteDriver } from './remote-driver.ts';
import { RemoteImages } from './remote-images.ts';

export function remoteWorkloads(connection: PrivilegedConnection, clock: Clock): Workloads {
  const terminals = new RemoteTerminals(connection);
  const summaries = new Map<string, ExitSummary>();
  // After the privileged process restarts, these two restore their state in this order.
  const directories = remoteDirectories(connection, clock, summaries);
  const driver = new RemoteDriver(connection, clock, summaries);
  return {
    directories,
    driver,
    runtimeImages: new RemoteImages(connection),
    housekeeping: {
      removeVolume: (name) => connection.call('driver.removeVolume', { name }),
      removeCache: (name) => connection.call('driver.removeCache', { name }),
      testStorage: () => connection.call('driver.testStorage', {}),
      containerLevel: (id) => connection.call('driver.containerLevel', { id }),
      async setServices(services) {
        await connection.call('driver.replicaVolumes', { after: -1, services: [...services] });
      },
      replicaVolumes: (after) => connection.call('driver.replicaVolumes', { after }),
      pruneContainers: (kept, services) =>
        connection.call('driver.pruneContainers', {
          kept: [...kept],
          ...(services && { services: [...services] }),
        }),
    },
    testGpu: (request) => connection.call('driver.testGpu', request),
    setProjectRoutes: (routes) => driver.setProjectRoutes(routes),
    terminals,
    terminalNames: () => terminals.names,
    diskUsage: {
      measure: () => connection.call('files.measure', {}),
      fileSystems: (paths) => connection.call('files.fileSystems', { paths }),
      pruneImages: (kept) => connection.call('files.pruneImages', kept),
    },
    volumeJobs: {
      run: async (job, body) => (await connection.call('driver.runVolumeJob', { job, body })).body,
    },
    shareExports: {
      review: ({ settled, abandoned }) =>
        connection.call('shares.serve', { settled: [...settled], abandoned: [...abandoned] }),
      async add(add) {
        const { added } = await connection.call('shares.serve', {
          settled: [],
          abandoned: [],
          add,
        });
        if (added) return added;
        throw new MusterError('INTERNAL', 'the privileged process returned no export');
      },
    },
    sharedDirectories: {
      shareable: async (path, isWritable, owner) =>
        (
          await connection.call('shares.inspect', {
            path,
            share: { isWritable, ...(owner && { owner }) },
          })
        ).real,
      inspect: (path) => connection.call('shares.inspect', { path }),
      async find(mount, shares, isForEngine) {
        const source = hostPathOf(shares, mount.source);
        if (source === undefined || (!mount.project && missingShare(shares, mount) !== undefined))
          throw new MusterError('INVALID_ARGUMENT', `${mount.source} is no longer shared`);
        return await connection.call('shares.find', { ...mount, source, isForEngine });
      },
    },
  };
}

class RemoteTerminals implements Terminals {
  readonly #connection: PrivilegedConnection;
  readonly #names = new Set<string>();

  constructor(connection: PrivilegedConnection) {
    this.#connection = connection;
  }

  get names(): ReadonlySet<string> {
    return this.#names;
  }

  isMainCommand(request: TerminalRequest): Promise<boolean> {
    return this.#connection.call('terminal.isMainCommand', request);
  }

  async connect(key: AttemptKey, port: number): Promise<Duplex> {
    const channel = await this.#connection.channel();
    const writable = new PassThrough();
    const { body } = await channel.call('terminal.connect', { key, port, body: writable });
    // `Duplex.from` does not pass on a destruction without an error.
    // @ts-expect-error The declaration lacks the documented pair of Node.js streams.
    return Duplex.from({ readable: body, writable }).once('close', () => {
      body.destroy();
      if (!writable.writableEnded) writable.destroy();
    });
  }

  async open(request: TerminalRequest, size: TerminalSize): Promise<Pty> {
    // Keep using this one channel. A terminal ends with the privileged process, so its calls must
    // not be sent to a restarted one.
    const channel = await this.#connection.channel();
    const input = new PassThrough();
    const { id, name, body } = await channel.call('terminal.open', {
      ...request,
      size,
      body: input,
    });
    const output = body.pipe(new PassThrough()).on('error', () => {});
    // The output of a command with pipes must not appear complete if it was cut off.
    body.on('error', (error) => (request.hasPipes ? output.destroy(error) : output.end()));
    const ended = channel
      .call('terminal.wait', { id })
      .catch(() => ({ exitCode: null, signal: 'SIGKILL' }));
    this.#names.add(name);
    void ended.then(() => this.#names.delete(name));
    return {
      name,
      input,
      output,
      ended,
      resize: ({ columns, rows }) =>
        void channel.call('terminal.resize', { id, size: { columns, rows } }).catch(() => {}),
      async close() {
        output.resume();
        await channel.call('terminal.close', { id }).catch(() => {});
        input.destroy();
      },
    };
  }
}
