/**
 * Entry point of the privileged process. It runs as root, has no network listener, and serves one daemon
 * at a time on a Unix socket. While the daemon is down, it restarts a gateway or memory server that
 * crashes. It exits when neither a daemon nor one of these servers runs, or on SIGTERM when it is replaced.
 */

import { once } from 'node:events';
import { createServer } from 'node:net';
import { basename, dirname } from 'node:path';
import { abandonAll, hasMounts } from '../execution/mounts/nfs/client.ts';
import { hasClients, shareSockets, stopServers } from '../execution/mounts/nfs/exports.ts';
import { AttemptNetworks } from '../execution/network/network-namespaces.ts';
import { serveNetworkSockets } from '../execution/network/socket-server.ts';
import { Directory } from '../lib/linux/directory.ts';
import { createSystemClock, pause } from '../lib/system/clock.ts';
import { logUncaughtErrors, returnIdleMemory } from '../lib/system/current-process.ts';
import { readBootId, readProcessStat } from '../lib/system/process-table.ts';
import { serviceUids } from '../lib/system/service-users.ts';
import { attemptsRoot } from '../lib/system/task-paths.ts';
import { readConfigFile } from '../platform/config/config-file.ts';
import { loadConfig } from '../platform/config/model/config.ts';
import { ownHome, readArguments } from '../platform/config/read-config.ts';
import { privilegedSocketPath, runDirectory } from './paths.ts';
import { type Session, startSession } from './server/session.ts';
import { openServers } from './servers.ts';

/** While no daemon is connected, how often the process checks whether it is still needed. */
const idleCheckMs = 250;
/** How long NFS waits for a daemon that restarts while no gateway is running. */
const nfsGraceMs = 60_000;
const reconnectMs = 5000;

/** @param argv The daemon's pid, followed by its flags. */
export async function main(argv: readonly string[]): Promise<void> {
  const [daemonPid, ...flags] = argv;
  const clock = createSystemClock();
  const home = ownHome();
  const args = readArguments(flags);
  // The data directory was deleted while the supervisor was waiting to restart this process.
  if (!Directory.exists(runDirectory(home))) return;
  const daemonStartTicks = readProcessStat(Number(daemonPid))?.startTicks;
  const isDaemonAlive = () => {
    const stat = readProcessStat(Number(daemonPid));
    return stat !== undefined && stat.startTicks === daemonStartTicks && !stat.isZombie;
  };
  const configFile = await readConfigFile(home, args.configPath);
  const config = loadConfig({ flags: args.flags, env: process.env, file: configFile });
  const settings = { home, attemptsDirectory: await attemptsRoot(home), config, configFile, clock };
  process.chdir('/');
  const servers = await openServers(settings);
  const bootId = await readBootId();

  let session: Session | undefined;
  const stopping = new AbortController();
  const server = createServer((socket) => {
    // Accept only one daemon at a time, because two drivers must never manage the same attempts. A
    // rejected daemon retries.
    if (session !== undefined || stopping.signal.aborted) return void socket.destroy();
    session = startSession(socket, { ...settings, servers, daemonArguments: argv });
    void servers.forgetCrashes();
    void session.ended.then(() => {
      session = undefined;
    });
  });
  server.maxConnections = 2;
  const path = privilegedSocketPath(home);
  using run = Directory.open(dirname(path));
  await run.remove(basename(path));
  const umask = process.umask(0o177);
  await once(server.listen(path), 'listening');
  process.umask(umask);
  await run.chown(basename(path), 0, serviceUids.daemon);
  await run.chmod(basename(path), 0o660);

  const shares = shareSockets(runDirectory(home), bootId);
  const sockets = serveNetworkSockets(home, new AttemptNetworks(home), shares);
  // If this process was restarted after a crash and no daemon is running, give a running gateway
  // time to reconnect before exiting.
  const graceEndMs = isDaemonAlive() ? 0 : clock.now() + reconnectMs;
  const isNeeded = () =>
    session !== undefined || isDaemonAlive() || sockets.clientCount > 0 || clock.now() < graceEndMs;
  logUncaughtErrors({ error: (message, fields) => session?.log.error(message, fields) });
  returnIdleMemory(clock);
  const terminated = once(process, 'SIGTERM').then(() => {
    stopping.abort();
    session?.close();
  });
  process.stdout.write('ready\n');
  const usesNfs = async () =>
    Directory.exists(runDirectory(home)) &&
    (hasClients(runDirectory(home)) || (await hasMounts(runDirectory(home))));
  let idleSinceMs: number | undefined;
  for (;;) {
    await (session?.ended ?? Promise.race([pause(clock, idleCheckMs), terminated]));
    if (session !== undefined) continue;
    if (stopping.signal.aborted) break;
    const hasServers = !isDaemonAlive() && (await servers.restartCrashed(stopping.signal));
    idleSinceMs = hasServers || isNeeded() ? undefined : (idleSinceMs ?? clock.now());
    if (idleSinceMs === undefined) continue;
    if (clock.now() - idleSinceMs > nfsGraceMs || !(await usesNfs())) break;
  }
  if (!stopping.signal.aborted) {
    // No gateway is left to carry NFS.
    await abandonAll(runDirectory(home));
    stopServers(runDirectory(home), bootId);
  }
  process.exit(0);
}
