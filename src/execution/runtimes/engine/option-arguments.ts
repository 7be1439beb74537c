/** Converts `Launch.container` to options of `docker create` and `podman create`. */
import { hostEntriesOf } from '../../network/host-names.ts';
import type { Launch } from '../../ports.ts';
import { capabilitiesOf, engineCapabilities, tmpfsOptions } from './model/privileges.ts';

/** Returns the options for every setting except `user` and `host_paths`, which depend on the mounts. */
export function optionArguments(launch: Launch): string[] {
  const { container: options = {} } = launch;
  const each = (flag: string, values: readonly (string | number | undefined)[] = []) =>
    values.flatMap((value) => (value === undefined ? [] : [flag, String(value)]));
  const when = (isSet: boolean | undefined, ...args: string[]) => (isSet ? args : []);
  const entries = <Value>(
    flag: string,
    record: Readonly<Record<string, Value>> | undefined,
    format: (name: string, value: Value) => string,
  ) => Object.entries(record ?? {}).flatMap(([name, value]) => [flag, format(name, value)]);
  const hasRouter = launch.joinedNetwork !== undefined && !launch.project?.engine;
  const capabilities = capabilitiesOf(options, hasRouter);
  // Unlike Docker, Podman does not grant NET_RAW by default.
  const added = capabilities.filter(
    (name) => name === 'NET_RAW' || !engineCapabilities.includes(name),
  );
  const dropped = engineCapabilities.filter((name) => !capabilities.includes(name));
  // A container that joins the network of another also gets its /etc/hosts.
  const hosts = launch.joinedNetwork?.container === undefined ? hostEntriesOf(launch) : [];
  const addsAll = options.cap_add?.some((name) => name.toUpperCase() === 'ALL');
  return [
    ...each('--group-add', options.group_add),
    ...each('--hostname', [options.hostname ?? launch.peers?.hostname]),
    ...when(options.read_only, '--read-only'),
    ...when(options.init, '--init'),
    ...when(options.tty, '--tty'),
    ...each('--shm-size', [options.shm_bytes]),
    ...entries('--tmpfs', options.tmpfs, (path, mount) => `${path}:${tmpfsOptions(mount).join()}`),
    ...when(options.no_new_privileges, '--security-opt', 'no-new-privileges'),
    ...each('--cap-add', options.privileged ? [] : addsAll ? ['ALL'] : added),
    ...each('--cap-drop', dropped),
    ...entries('--ulimit', options.ulimits, (name, { soft, hard }) => `${name}=${soft}:${hard}`),
    ...entries('--sysctl', options.sysctls, (name, value) => `${name}=${value}`),
    ...each('--dns', options.dns),
    ...each('--dns-search', options.dns_search),
    ...each('--dns-option', options.dns_options),
    ...hosts.flatMap(([name, address]) => ['--add-host', `${name}:${address}`]),
    ...when(options.privileged, '--privileged'),
    ...(options.devices ?? []).flatMap(({ host, container, permissions = 'rwm' }) => [
      '--device',
      `${host}:${container}:${permissions}`,
    ]),
    ...each(
      '--security-opt',
      options.security_opt?.map((option) => option.replace(/[=:]/, '=')),
    ),
    ...when(options.host_pid, '--pid', 'host'),
    ...when(options.host_ipc, '--ipc', 'host'),
  ];
}
