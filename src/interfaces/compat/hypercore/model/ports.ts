/** Converts between Hypercore's port mappings and the ports of a service. */

import type { TaskSpec } from '../../../../domain/tasks/spec.ts';
import { MusterError } from '../../../../lib/errors.ts';

export type Ports = NonNullable<TaskSpec['ports']>;
/** Container ports by host port. */
type Mappings = Readonly<Record<string, number>>;

/** The host ports on which a gateway routes by host name, so that workloads share them. */
export const webPorts = [80, 443];
const portMax = 65_535;

/**
 * Returns the ports for a workload. The first one gets the workload's URL, and every host port that
 * does not belong to a gateway is published. Throws INVALID_ARGUMENT.
 * @param gatewayPorts The HTTPS ports that the cluster's gateways use at the moment.
 */
export function portsOf(mappings: Mappings, gatewayPorts: readonly number[]): Ports {
  const pairs = Object.entries(mappings).map(([host, number]) => ({
    publish: Number(host),
    number,
  }));
  const invalid = pairs.find(({ publish }) => publish > portMax);
  if (invalid) throw new MusterError('INVALID_ARGUMENT', `${invalid.publish} is not a port`);
  const isRouted = ({ publish }: (typeof pairs)[number]) =>
    [...webPorts, ...gatewayPorts].includes(publish);
  const routed = pairs.filter(isRouted);
  const [number, ...others] = new Set(routed.map((pair) => pair.number));
  if (others.length > 0) {
    throw new MusterError('INVALID_ARGUMENT', 'the gateway can route to only one container port', {
      details: `the host ports ${routed.map(({ publish }) => publish).join(' and ')} belong to the gateway`,
      suggestion: 'map them to the same container port, or choose another host port',
    });
  }
  const published = pairs.filter((pair) => !isRouted(pair));
  return {
    ...(number !== undefined && { http: { number } }),
    ...Object.fromEntries(published.map((port) => [`port_${port.publish}`, port])),
  };
}

/** The inverse of `portsOf`. An unpublished first port is mapped from the port in the URL. */
export function mappingsOf(ports: Ports, url: string | null): Mappings {
  const urlPort = Number(/:(\d+)$/.exec(url ?? '')?.[1] ?? 443);
  const entries = Object.values(ports).flatMap(({ number, publish }, index) => {
    const host = publish ?? (index === 0 ? urlPort : undefined);
    return host === undefined || number === undefined ? [] : [[host, number] as const];
  });
  return Object.fromEntries(entries);
}
