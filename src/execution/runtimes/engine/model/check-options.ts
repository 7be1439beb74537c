/**
 * Validates the values of container settings. The controller checks them when work is submitted, and
 * each driver checks them again, because they become arguments and files of privileged programs.
 */

import type { ContainerOptions } from '../../../../domain/runtimes/container-options.ts';
import { parseStopSignal } from '../../../images/model/documents.ts';
import { normalise } from '../../../images/model/image-paths.ts';
import { allCapabilities, capabilityName } from './privileges.ts';

/** The address in `extra_hosts` that stands for the node. */
export const hostGateway = 'host-gateway';

/** The names of getrlimit(2), as Docker and prlimit(1) write them. */
const ulimitNames =
  'core cpu data fsize locks memlock msgqueue nice nofile nproc rss rtprio rttime sigpending stack';

const accountName = /^\w[\w.@$-]*$/;
const hostName = /^\w[\w.-]*$/;
const ipv4 = /^(25[0-5]|2[0-4]\d|1?\d?\d)(\.(25[0-5]|2[0-4]\d|1?\d?\d)){3}$/;
const ipv6 = /^[\da-f]{0,4}(:[\da-f]{0,4}){2,7}$/i;
/** The kernel parameters that belong to a network or IPC namespace. Docker allows the same ones. */
const namespacedSysctl =
  /^((net|fs\.mqueue)(\.[\w-]+)+|kernel\.(msgmax|msgmnb|msgmni|sem|shmall|shmmax|shmmni|shm_rmid_forced))$/;
/** A seccomp profile is not accepted, because it is a file on the client. */
const securityOption = /^((seccomp|systempaths)[=:]unconfined|(apparmor|label)[=:][\w:.,-]+)$/;

export interface OptionsProblem {
  /** The name of the setting. */
  readonly field: keyof ContainerOptions;
  readonly details: string;
}

const isAddress = (text: string) => ipv4.test(text) || ipv6.test(text);
const isCapability = (text: string) => ['ALL', ...allCapabilities].includes(capabilityName(text));
const isPath = (text: string) =>
  text === '/' || (text.length <= 4096 && text === normalise(text) && !/\p{Cc}/u.test(text));
const isTarget = (text: string) => text !== '/' && text !== '' && isPath(text);
/** Docker separates the parts of `--device` and `--tmpfs` with colons. */
const isPlainTarget = (text: string) => isTarget(text) && !text.includes(':');

/** Returns the first invalid setting, or undefined if all are valid. */
export function checkContainerOptions(
  options: ContainerOptions,
  { isHostNetwork }: { readonly isHostNetwork: boolean },
): OptionsProblem | undefined {
  const { user, devices = [], host_paths = [], ulimits = {}, sysctls = {} } = options;
  const { extra_hosts = {}, hostname, stop_signal } = options;
  const first = (
    field: keyof ContainerOptions,
    values: readonly (string | undefined)[] | undefined,
    isValid: (value: string) => boolean,
    expected: string,
  ) => {
    const value = values?.find((each) => each !== undefined && !isValid(each));
    if (value === undefined) return undefined;
    return { field, details: `${JSON.stringify(value.slice(0, 80))} is not ${expected}` };
  };
  const matches = (pattern: RegExp) => (text: string) => pattern.test(text);
  const path = 'an absolute path without ".", ".." or a final slash';
  const capability = 'a capability such as NET_ADMIN, or ALL';
  const isOrdered = (name: string) => {
    const { soft = 0, hard = 0 } = ulimits[name] ?? {};
    return hard === -1 || (soft !== -1 && soft <= hard);
  };
  const isUser = (text: string) =>
    text.split(':').every((part, index) => index < 2 && accountName.test(part));
  return [
    first('user', [user], isUser, 'USER or USER:GROUP'),
    first('group_add', options.group_add, matches(accountName), 'a group name or id'),
    first('hostname', [hostname], matches(hostName), 'a host name'),
    first(
      'stop_signal',
      [stop_signal],
      (text) => parseStopSignal(text) !== undefined,
      'a signal such as SIGINT',
    ),
    first('tmpfs', Object.keys(options.tmpfs ?? {}), isPlainTarget, path),
    first('cap_drop', options.cap_drop, isCapability, capability),
    first('cap_add', options.cap_add, isCapability, capability),
    first(
      'ulimits',
      Object.keys(ulimits),
      (name) => ulimitNames.split(' ').includes(name),
      `one of: ${ulimitNames}`,
    ),
    first('ulimits', Object.keys(ulimits), isOrdered, 'within its hard limit'),
    first(
      'sysctls',
      Object.keys(sysctls),
      matches(namespacedSysctl),
      'a parameter of a network or IPC namespace; set it on the node instead',
    ),
    first(
      'sysctls',
      Object.keys(sysctls),
      (name) => !(name.startsWith('net.') ? isHostNetwork : options.host_ipc),
      'allowed in a namespace of the host; set it on the node instead',
    ),
    first('sysctls', Object.values(sysctls), matches(/^[\x20-\x7e]+$/), 'printable text'),
    first('dns', options.dns, isAddress, 'an IP address'),
    first('dns_search', options.dns_search, matches(/^(\.|\w[\w.-]*)$/), 'a domain'),
    first('dns_options', options.dns_options, matches(/^\w[\w:-]*$/), 'a resolver option'),
    first('extra_hosts', Object.keys(extra_hosts), matches(hostName), 'a host name'),
    first(
      'extra_hosts',
      Object.values(extra_hosts).flat(),
      (text) => text === hostGateway || isAddress(text),
      `an IP address or ${hostGateway}`,
    ),
    first(
      'devices',
      devices.flatMap(({ host, container }) => [host, container]),
      isPlainTarget,
      path,
    ),
    first(
      'devices',
      devices.map(({ permissions }) => permissions),
      matches(/^[rwm]+$/),
      'a combination of r, w and m',
    ),
    first(
      'security_opt',
      options.security_opt,
      matches(securityOption),
      'seccomp=unconfined, systempaths=unconfined, apparmor=PROFILE or label=VALUE',
    ),
    first(
      'host_paths',
      host_paths.map(({ source }) => source),
      isPath,
      path,
    ),
    first(
      'host_paths',
      host_paths.map(({ target }) => target),
      isTarget,
      path,
    ),
  ].find((problem) => problem !== undefined);
}
