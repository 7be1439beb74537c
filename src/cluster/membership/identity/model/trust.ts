/** The roles that an untrusted node may have, and what a change of trust means for a cluster. */

import { isGateway, type NodeRecord } from '../../../../domain/nodes/node-record.ts';
import type { NodeRole } from '../../../../domain/nodes/node-roles.ts';
import { MusterError } from '../../../../lib/errors.ts';

/** The roles that give a node the cluster's state or the keys of its services. */
const trustedRoles: readonly NodeRole[] = ['controller', 'gateway'];

/** The roles in effect. A lent node is never a controller or a gateway. */
export function effectiveRoles({ roles, isLent, outbound }: NodeRecord): readonly NodeRole[] {
  const usable = outbound ? roles.filter((role) => role !== 'memory') : roles;
  if (isLent) return usable.filter((role) => !trustedRoles.includes(role));
  return isGateway({ roles }) ? [...new Set<NodeRole>([...usable, 'gateway'])] : usable;
}

/** Returns a node's roles with or without `gateway`. Throws CONFLICT if the change is not allowed. */
export function withGatewayRole(node: NodeRecord, isEnabled: boolean): readonly NodeRole[] {
  const { name, roles } = node;
  const others = roles.filter((role) => role !== 'gateway');
  if (!isEnabled && roles.includes('controller')) {
    throw new MusterError('CONFLICT', `the controller ${name} is always a gateway`, {
      suggestion: `first run: muster controllers remove ${name}`,
    });
  }
  if (!isEnabled) return others;
  if (node.isLent) {
    throw new MusterError('CONFLICT', `the lent node ${name} cannot be a gateway`, {
      suggestion: 'add a managed machine: muster nodes invite --gateway',
    });
  }
  if (node.isEphemeral || !roles.includes('worker')) {
    throw new MusterError('CONFLICT', `the node ${name} cannot be a gateway`, {
      details: 'a gateway must have the worker role, and must not be ephemeral',
      suggestion: 'add another machine: muster nodes invite --gateway',
    });
  }
  return [...others, 'gateway'];
}

/** Throws INVALID_ARGUMENT for a gateway that is not a worker, because only workers run the proxy. */
export function checkGatewayIsWorker(roles: readonly NodeRole[]): void {
  if (!roles.includes('gateway') || roles.includes('worker')) return;
  throw new MusterError('INVALID_ARGUMENT', 'a gateway must also have the worker role', {
    suggestion:
      'use muster nodes invite --role worker --gateway; to keep tasks off that node, run muster lend off on it',
  });
}

/** Throws INVALID_ARGUMENT if an untrusted node would get a role that requires trust. */
export function checkTrustAllows(
  isUntrusted: boolean | undefined,
  { roles = [] }: { readonly roles?: readonly NodeRole[] },
): void {
  if (!isUntrusted) return;
  const role = roles.find((one) => trustedRoles.includes(one));
  if (role !== undefined) {
    throw new MusterError('INVALID_ARGUMENT', `a lent node cannot have the ${role} role`, {
      suggestion: 'choose the worker or memory role, or omit --lent',
    });
  }
}

/** What an admin must know after making a node untrusted. Each entry is a complete sentence. */
export function untrustNotes(name: string, tasksStopped: number): string[] {
  return [
    `${name} is a lent machine. To manage it again, run muster leave there, and invite it again.`,
    `Tasks and replicas stopped on ${name}: ${tasksStopped}. They are rescheduled on trusted nodes. ` +
      'Work that allows untrusted nodes and has no secrets, volumes or links keeps running.',
    `Work that needs a volume on ${name} waits until the node is trusted again. Its memory regions ` +
      'stay there until they are freed, except that replicated regions move to trusted nodes.',
    `The logins on ${name} are revoked, with the API keys, sessions and invitations that they created.`,
    `Muster cannot take back what ${name} has already received. If the machine may be hostile, replace ` +
      'the secrets, custom certificates, API keys and passwords that it has seen.',
    `Clients accept the node and service certificates that ${name} already has for up to 90 days. ` +
      'To invalidate them now, run `muster ca regen --compromised`, which also revokes all API keys and logins.',
  ];
}

/** What an admin must know after making a node trusted. */
export function trustNotes({ name }: NodeRecord): string[] {
  return [`${name} can now run any work, and receive secrets and certificates.`];
}
