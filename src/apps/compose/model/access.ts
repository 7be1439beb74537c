/**
 * Lists what the services of a Compose file take from outside the project. The file would get all of it
 * with the authority of the person who deploys it, so that person has to confirm the list.
 */
import { isSandboxed } from '../../../domain/runtimes/isolation.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { hostMountsOf, mountedVolumesOf } from '../../../domain/tasks/storage-spec.ts';
import { isWebPort } from '../../gateway/model/web-ports.ts';
import { publishedPortsOf } from '../../services/model/published-ports.ts';
import { pathWithin } from './loader/paths.ts';

/** The command of the permission that a confirmation gives. The console shows its checkbox instead. */
export const confirmCommand = 'muster deploy --yes';

export interface AccessContext {
  readonly directory: string;
  /** Returns the owner of an existing resource, unless that is the person who deploys. */
  otherOwnerOf(kind: 'secret' | 'volume' | 'service', name: string): string | undefined;
}

export const describeHostPath = (path: string, isWritable = false): string =>
  `${path} on the node${isWritable ? ', writable' : ''}`;

/** Each description completes the sentence "The project uses …", and identifies the access. */
export function outsideAccessOf(spec: TaskSpec, context: AccessContext): readonly string[] {
  const { host_network: isHost, allow_privileged: isPrivileged, isolation = 'sandbox' } = spec;
  const ofOthers = (kind: 'secret' | 'volume' | 'service', names: readonly string[]) =>
    names.flatMap((name) => {
      const owner = context.otherOwnerOf(kind, name);
      return owner === undefined ? [] : `the ${kind} ${name} of ${owner}`;
    });
  // For an image, the host network is among the settings that need --allow-privileged.
  const isHostUnasked = isHost && !(isPrivileged && spec.image !== undefined);
  return [
    ...(isHostUnasked ? ['the host network'] : []),
    ...(isSandboxed(isolation) ? [] : ['the node without a sandbox']),
    // A router that forwards these ports to a gateway would expose the service to the internet.
    ...publishedPortsOf(spec)
      .filter(isWebPort)
      .map(({ port }) => `port ${port} of the gateways`),
    ...ofOthers('secret', Object.keys(spec.secrets ?? {})),
    ...ofOthers('volume', mountedVolumesOf(spec)),
    ...ofOthers('service', Object.keys(spec.links ?? {})),
    ...hostMountsOf(spec)
      .filter(({ source }) => pathWithin(context.directory, source) === undefined)
      .map(({ source, writable }) => describeHostPath(source, writable)),
    ...(spec.container?.host_paths ?? []).map((it) => describeHostPath(it.source, !it.read_only)),
  ];
}

/** The permission for access that has not been confirmed. */
export function confirmationOf(unconfirmed: readonly string[]) {
  return {
    reason: `the project uses ${unconfirmed.join('; ')}`,
    node: null,
    command: confirmCommand,
  };
}

/** The permission for the losses that have not been confirmed, if there are any. */
export function lossConfirmationOf(losses: readonly string[]) {
  const reason = `the change drops ${losses.join('; ')}`;
  return losses.length === 0 ? [] : [{ reason, node: null, command: confirmCommand }];
}
