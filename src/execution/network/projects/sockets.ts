/** Opens the sockets that the gateway needs in the namespaces of a project. */
import { readFileSync } from 'node:fs';
import { MusterError } from '../../../lib/errors.ts';
import { ipv4, listenAt, openTun, socketTo, within } from '../namespace-sockets.ts';
import { tunnelDevice } from './model/router-rules.ts';
import { projectResolver, resolverPort } from './model/topology.ts';
import type { ProjectRecords, RouterRecord } from './records.ts';

const dnsPort = 53;

export interface ProjectAccess {
  readonly projects: Pick<ProjectRecords, 'members' | 'routers'>;
  /** Opens a socket or TUN device for the gateway in a project's network namespace. */
  openProjectSocket(kind: string, id: string): Promise<number> | number;
}

/**
 * Returns a descriptor. `PROTOCOL` is `tcp` or `udp`, and `kind` is one of:
 * - `tunnel`: the TUN device of the router with this id.
 * - `resolver-PROTOCOL`: a socket that listens for the DNS queries of the member with this id.
 * - `nameserver-PROTOCOL-N`: a connection from that member to its nameserver number N.
 *
 * @throws UNAVAILABLE
 */
export function openProjectSocket(
  records: ProjectRecords,
  kind: string,
  id: string,
  uid: number | undefined,
): number {
  const [purpose, protocolText, index] = kind.split('-');
  const protocol = protocolText === 'udp' ? 'udp' : 'tcp';
  const member = records.member(id);
  const nameserver = member?.nameservers[Number(index)];
  let fd: number | undefined;
  if (purpose === 'tunnel') fd = openIn(records.router(id), () => openTun(tunnelDevice));
  if (purpose === 'resolver')
    fd = openIn(member, () => listenAt(ipv4(resolverPort, projectResolver), uid, protocol));
  if (purpose === 'nameserver' && nameserver !== undefined)
    fd = openIn(member, () => socketTo(ipv4(dnsPort, nameserver), protocol));
  if (fd === undefined) throw noProjectSocket(kind);
  return fd;
}

function openIn(record: RouterRecord | undefined, open: () => number | undefined) {
  const bootId = readFileSync('/proc/sys/kernel/random/boot_id', 'latin1').trim();
  if (record?.holder.bootId !== bootId) return undefined;
  return within(record.holder.pid, record.holder.startTicks, open);
}

export function noProjectSocket(kind: string): MusterError {
  return new MusterError('UNAVAILABLE', `cannot open the ${kind} socket of a project network`);
}
