/** Test helper that starts servers as the privileged process does. */
import { chmod } from 'node:fs/promises';
import { AttemptNetworks } from '../../execution/network/network-namespaces.ts';
import { createSystemClock } from './clock.ts';
import { serviceUids } from './service-users.ts';
import { UnprivilegedServers, type UnprivilegedServersDeps } from './unprivileged-servers.ts';

/** Prepares the data directory as at the start of a node, and returns the launcher. Requires root. */
export async function testServers(
  home: string,
  overrides: Partial<UnprivilegedServersDeps> = {},
): Promise<UnprivilegedServers> {
  await chmod(home, 0o1771);
  new AttemptNetworks(home).shareWith(serviceUids.gateway);
  const servers = new UnprivilegedServers({
    home,
    clock: createSystemClock(),
    cgroups: undefined,
    lentBytes: { mem: 0, gpu: 0 },
    isMemoryPortLow: false,
    libraries: undefined,
    ...overrides,
  });
  await servers.prepare();
  return servers;
}
