/**
 * Lists what the services of a Compose file take from outside the project. The file would get all of it
 * with the authority of the person who deploys it, so that person has to approve each item.
 */

import { type AccessItem, allowFlags, describeItem } from '../../../domain/changes/allow.ts';
import type { MountRequest } from '../../../domain/nodes/shares.ts';
import { isSandboxed } from '../../../domain/runtimes/isolation.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { hostMountsOf, mountedVolumesOf } from '../../../domain/tasks/storage-spec.ts';
import { privilegedReasons } from '../../../execution/runtimes/engine/model/privileges.ts';
import { isWebPort } from '../../gateway/model/web-ports.ts';
import { publishedPortsOf } from '../../services/model/published-ports.ts';
import { pathWithin } from './loader/paths.ts';

export interface AccessContext {
  /** The directory whose content needs no approval, if there is one. */
  readonly directory?: string | undefined;
  /** The files that define the project, relative to that directory. */
  readonly sourceFiles?: readonly string[];
  realPathOf?(path: string): string;
  /** Whether a resource is not the project's own. */
  isOutside(kind: 'secret' | 'volume' | 'service', name: string): boolean;
}

const item = (name: string, description: string): AccessItem => ({ name, description });

const pathItem = ({ source, writable }: MountRequest, description = 'a path of the node') =>
  item(`${writable ? 'write' : 'read'}:${source}`, description);

const resourceItem = (kind: string, name: string) =>
  item(`${kind}:${name}`, `a ${kind} from outside the project`);

/** Files that Compose, Git, a shell or an editor reads without being named. */
const implicitlyRead =
  /(^|\/)\.git(\/|$)|^(\.(env|envrc|husky|vscode)|(docker-)?compose(\.override)?\.ya?ml)(\/|$)/i;

/** A container that writes to the project's definition or hooks can plant code that its user will run. */
function isOwnPath(
  { source, writable }: MountRequest,
  { directory, sourceFiles = [] }: AccessContext,
): boolean {
  const inside = directory === undefined ? undefined : pathWithin(directory, source);
  if (inside === undefined) return false;
  const holdsSource = sourceFiles.some((file) => `${file}/`.startsWith(`${inside}/`));
  return !writable || !(inside === '' || holdsSource || implicitlyRead.test(inside));
}

export function outsideAccessOf(spec: TaskSpec, context: AccessContext): readonly AccessItem[] {
  const { host_pid, host_ipc, host_paths: systemPaths = [], ...container } = spec.container ?? {};
  const outside = (kind: 'secret' | 'volume' | 'service', names: readonly string[]) =>
    names.flatMap((name) => (context.isOutside(kind, name) ? resourceItem(kind, name) : []));
  const privileges = [
    ...privilegedReasons({ container }).map((reason) => reason.replace(' ', ':')),
    ...(host_pid ? ['host-pid'] : []),
    ...(host_ipc ? ['host-ipc'] : []),
  ];
  return [
    ...hostMountsOf(spec)
      .map((mount) => ({ ...mount, source: context.realPathOf?.(mount.source) ?? mount.source }))
      .flatMap((mount) => (isOwnPath(mount, context) ? [] : pathItem(mount))),
    ...systemPaths.map(({ source, read_only }) =>
      pathItem({ source, writable: !read_only }, 'a system path, which can give root on the node'),
    ),
    ...privileges.map((name) => item(name, 'a privilege, which can give root on the node')),
    ...(spec.host_network || spec.build?.network === 'host'
      ? [item('host-network', 'the network of the node, including its loopback servers')]
      : []),
    ...(isSandboxed(spec.isolation ?? 'sandbox')
      ? []
      : [item('no-sandbox', 'the node without a sandbox')]),
    // A router that forwards these ports to a gateway would expose the service to the internet.
    ...publishedPortsOf(spec)
      .filter(isWebPort)
      .map(({ port }) => item(`port:${port}`, 'a web port of the gateways')),
    ...outside('secret', Object.keys(spec.secrets ?? {})),
    ...outside('volume', mountedVolumesOf(spec)),
    ...outside('service', Object.keys(spec.links ?? {})),
  ];
}

/** The permission for access that has not been approved, if there is any. */
export function approvalOf(items: readonly AccessItem[]) {
  const reason = `the project uses ${items.map(describeItem).join('; ')}`;
  return items.length === 0
    ? []
    : [{ reason, node: null, command: allowFlags(items), is_flag: true }];
}

/** The permission for consequences that have not been confirmed, if there are any. */
export function confirmationOf(verb: 'drops' | 'starts with', things: readonly string[]) {
  const reason = `the change ${verb} ${things.join('; ')}`;
  return things.length === 0 ? [] : [{ reason, node: null, command: '--yes', is_flag: true }];
}
