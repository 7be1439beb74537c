/** The implementations of `SharedStore` under test. */
import { after } from 'node:test';
import { createSystemClock } from '../../src/lib/system/clock.ts';
import { parsePostgresUrl } from '../../src/platform/store/model.ts';
import type { SharedStore } from '../../src/platform/store/ports.ts';
import { createPostgresStore } from '../../src/platform/store/postgres/store.ts';
import { FaultyProxy } from '../support/faulty-proxy.ts';
import { pgbouncerSkipReason, postgresSkipReason, startPostgres } from '../support/postgres.ts';
import { timeoutMs } from '../support/until.ts';

export interface SharedEngine {
  readonly name: string;
  /** Bytes that occur in the request for a commit, and in no other request. */
  readonly commitMarker: string;
  /** Creates empty storage that several controllers can share. */
  create(): Promise<SharedBackend>;
}

export interface SharedBackend {
  /** Creates the store of one more controller, without opening it. */
  connect(): SharedStore;
  /**
   * Like `connect`, but the store reaches the engine through a proxy.
   * @param deadlineMs Replaces the deadlines of commits and of calls on the lease.
   */
  connectThroughProxy(deadlineMs?: number): Promise<{ store: SharedStore; proxy: FaultyProxy }>;
  /** Deletes the storage. Call it after closing the stores. */
  remove(): Promise<void>;
}

function postgresEngine(name: string, isPooled: boolean): SharedEngine {
  return {
    name,
    commitMarker: 'commit_group',
    async create() {
      const { postgres, pgbouncer } = await servers();
      const endpoint = isPooled && pgbouncer !== null ? pgbouncer : postgres;
      const database = await postgres.createDatabase();
      const address = { ...parsePostgresUrl(endpoint.url(database)), password: postgres.password };
      const proxies: FaultyProxy[] = [];
      return {
        connect: () =>
          createPostgresStore({
            clock: createSystemClock(),
            address,
            deadlines: deadlinesOf(timeoutMs),
          }),
        async connectThroughProxy(deadlineMs = timeoutMs) {
          const proxy = await FaultyProxy.start({ host: endpoint.host, port: endpoint.port });
          proxies.push(proxy);
          const proxied = { ...address, host: '127.0.0.1', port: proxy.port };
          return {
            proxy,
            store: createPostgresStore({
              clock: createSystemClock(),
              address: proxied,
              deadlines: deadlinesOf(deadlineMs),
            }),
          };
        },
        async remove() {
          for (const proxy of proxies) proxy.close();
          await postgres.sql('postgres', `drop database ${database} with (force)`);
        },
      };
    },
  };
}

function deadlinesOf(ms: number) {
  return { leaseMs: ms, commitMs: ms, settleMs: ms, readMs: timeoutMs };
}

async function startServers() {
  const postgres = await startPostgres();
  return { postgres, pgbouncer: pgbouncerSkipReason ? null : await postgres.startPgBouncer() };
}

let started: ReturnType<typeof startServers> | undefined;

/** All tests of a file share the servers. */
function servers(): ReturnType<typeof startServers> {
  started ??= startServers();
  return started;
}

after(async () => {
  await (await started)?.postgres.stop();
  started = undefined;
});

/** The engines whose programs are installed. */
export const sharedEngines: readonly SharedEngine[] = [
  ...(postgresSkipReason ? [] : [postgresEngine('postgres', false)]),
  ...(pgbouncerSkipReason ? [] : [postgresEngine('postgres through pgbouncer', true)]),
];
