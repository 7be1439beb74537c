/**
 * Entry point of a project's socket helper, on a node without root. Only a process in the project's user
 * namespace can enter its network namespaces, so the helper creates the sockets that the privileged
 * process creates on other nodes. The router's holder starts it, and restarts it after a crash.
 */
import { createSystemClock, pause } from '../../../lib/system/clock.ts';
import { returnIdleMemory } from '../../../lib/system/current-process.ts';
import { AttemptNetworks } from '../network-namespaces.ts';
import { serveOwnSockets } from '../socket-server.ts';

const pollMs = 30_000;

/** Resolves when the router's record has been deleted. */
export async function main([home = '', id = '', holderPid]: readonly string[]) {
  const clock = createSystemClock();
  returnIdleMemory(clock);
  const networks = new AttemptNetworks(home);
  const listener = serveOwnSockets(networks.projects.helperSocketPath(Number(holderPid)), networks);
  do await pause(clock, pollMs);
  while (networks.projects.router(id) !== undefined);
  listener.stop(true);
}
