/** Rules that select the port of a service that receives a connection. */
import type { TaskSpec } from './spec.ts';

type WithPorts = { readonly ports?: Readonly<NonNullable<TaskSpec['ports']>> };

/** Names of the ports that are not private, in order. The gateway routes to the first one. */
export function publicPortNames({ ports = {} }: WithPorts): readonly string[] {
  return Object.keys(ports).filter((name) => !isPrivatePort({ ports }, name));
}

export function isPrivatePort({ ports }: WithPorts, name: string): boolean {
  return ports?.[name]?.private === true;
}

/**
 * Name of the port that a link from another task connects to. This is the port whose number the
 * link requests or, if there is no such port, the first port.
 */
export function linkedPortName({ ports = {} }: WithPorts, number?: number): string | undefined {
  const names = Object.keys(ports);
  return names.find((name) => number !== undefined && ports[name]?.number === number) ?? names[0];
}
