/** Creates the launcher of the gateway and the memory servers from the owner's settings. */

import { defaultLentFraction } from '../domain/memory/lending.ts';
import { findCgroups } from '../execution/exec-driver/host/daemon-cgroups.ts';
import { directoryDigest } from '../execution/exec-driver/host/uid-range.ts';
import { usableMemoryBytes } from '../lib/linux/process-limits.ts';
import { parseSize } from '../lib/size.ts';
import { firstUnprivilegedPort } from '../lib/system/unprivileged-command.ts';
import { UnprivilegedServers } from '../lib/system/unprivileged-servers.ts';
import type { WorkloadSettings } from './workloads.ts';

/**
 * Creates the launcher for the gateway and the memory servers, and prepares the data directory for them.
 * Rejects with INVALID_CONFIG.
 */
export async function openServers({
  home,
  config,
  clock,
}: Omit<WorkloadSettings, 'log'>): Promise<UnprivilegedServers> {
  // For GPUs, this default is only an estimate. That is acceptable, because GPU memory is not
  // charged to the server's cgroup.
  const lentBytes = (key: 'memory.lend' | 'memory.lend_gpu') => {
    const { text } = config[key];
    return text === null ? Math.floor(usableMemoryBytes() * defaultLentFraction) : parseSize(text);
  };
  const memoryPort = Number(config['ports.memory'].text);
  const servers = new UnprivilegedServers({
    home,
    clock,
    cgroups: await findCgroups(
      `muster-${directoryDigest(home).toString('hex', 0, 6)}-servers`,
      clock,
    ),
    lentBytes: { mem: lentBytes('memory.lend'), gpu: lentBytes('memory.lend_gpu') },
    isMemoryPortLow: memoryPort > 0 && memoryPort < firstUnprivilegedPort,
    libraries: process.env['LD_LIBRARY_PATH'],
  });
  await servers.prepare();
  return servers;
}
