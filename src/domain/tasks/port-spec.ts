/** Rules that select the port of a service that receives a connection. */
import { canonicalAddress } from '../../lib/ip-address.ts';
import type { TaskSpec } from './spec.ts';

type WithPorts = { readonly ports?: Readonly<NonNullable<TaskSpec['ports']>> };

/**
 * Names of the ports that the gateway may serve over HTTPS, in order. It routes to the first one. A port
 * that is published on one address is excluded, because a route would expose it on all of them.
 */
export function publicPortNames({ ports = {} }: WithPorts): readonly string[] {
  return tcpPortNames({ ports }).filter(
    (name) => !isPrivatePort({ ports }, name) && publishAddressOf(ports[name]) === undefined,
  );
}

function tcpPortNames({ ports = {} }: WithPorts): readonly string[] {
  return Object.keys(ports).filter((name) => ports[name]?.protocol !== 'udp');
}

/** Name of the port that the default and HTTP health checks use. */
export function firstTcpPortName(spec: WithPorts): string | undefined {
  return tcpPortNames(spec)[0];
}

/** The canonical `publish_address` of a port. Undefined if it is absent or stands for all addresses. */
export function publishAddressOf(
  port: { readonly publish_address?: string } | undefined,
): string | undefined {
  const address = canonicalAddress(port?.publish_address ?? '');
  return address === '0.0.0.0' || address === '::' ? undefined : address;
}

/** Whether the node reports the readiness of the task. Any other task is ready as soon as it runs. */
export function reportsReadiness({
  ports,
  health,
}: WithPorts & {
  readonly health?: { readonly command?: readonly string[]; readonly from_image?: string };
}): boolean {
  return ports !== undefined || (health?.command ?? health?.from_image) !== undefined;
}

export function isPrivatePort({ ports }: WithPorts, name: string): boolean {
  return ports?.[name]?.private === true;
}

/** Whether a port is private or is published on one address, so that not every client may reach it. */
export function hasRestrictedPort({ ports }: WithPorts): boolean {
  if (ports === undefined) return false;
  return Object.values(ports).some((port) => port.private || publishAddressOf(port) !== undefined);
}

/**
 * Name of the port that a link from another task connects to. This is the port whose number the
 * link requests or, if there is no such port, the first TCP port.
 */
export function linkedPortName({ ports = {} }: WithPorts, number?: number): string | undefined {
  const names = tcpPortNames({ ports });
  return names.find((name) => number !== undefined && ports[name]?.number === number) ?? names[0];
}

/** Parses a port number from 1 to 65535. Returns undefined for anything else, such as a port's name. */
export function portNumberOf(text: string): number | undefined {
  return /^[1-9]\d{0,4}$/.test(text) && Number(text) <= 65_535 ? Number(text) : undefined;
}

/** The name of the TCP port that the spec declares with this name or number. */
export function declaredTcpPort(
  { ports = {} }: Parameters<typeof publicPortNames>[0],
  text: string,
): string | undefined {
  return Object.entries(ports).find(
    ([name, { number, protocol }]) =>
      protocol !== 'udp' && (name === text || String(number) === text),
  )?.[0];
}
