/** Converts the container flags, which are named as in `docker run`, to `spec.container`. */

import type { ContainerOptions } from '../../domain/runtimes/container-options.ts';
import { parseSize } from '../../lib/size.ts';
import { invalidFlagValue } from '../command.ts';

/** The parsed flags of `defineContainerFlags`. */
export interface ContainerFlags {
  readonly user?: string;
  readonly groupAdd?: readonly string[];
  readonly hostname?: string;
  readonly readOnly?: boolean;
  readonly init?: boolean;
  readonly stopSignal?: string;
  readonly shmSize?: number;
  readonly tmpfs?: readonly string[];
  readonly capDrop?: readonly string[];
  readonly ulimit?: readonly string[];
  readonly sysctl?: readonly string[];
  readonly dns?: readonly string[];
  readonly dnsSearch?: readonly string[];
  readonly dnsOption?: readonly string[];
  readonly addHost?: readonly string[];
  readonly privileged?: boolean;
  readonly capAdd?: readonly string[];
  readonly device?: readonly string[];
  readonly securityOpt?: readonly string[];
  readonly pid?: 'host';
  readonly ipc?: 'host';
  readonly hostPath?: readonly string[];
}

function parts(flag: string, text: string, pattern: RegExp, example: string): string[] {
  const match = pattern.exec(text);
  if (match) return match.slice(1);
  throw invalidFlagValue(flag, text, { suggestion: `use the form ${flag} ${example}` });
}

function tmpfsOf(text: string) {
  const option = '(?:size=\\w+|mode=[0-7]{1,4}|exec|noexec|rw|nosuid|nodev)';
  const pattern = new RegExp(`^(/[^:]*)(?::(${option}(?:,${option})*))?$`);
  const [path = '', list = ''] = parts('--tmpfs', text, pattern, '/run:size=64m,mode=755,exec');
  const options = list.split(',');
  const value = (name: string) => options.findLast((it) => it.startsWith(name))?.slice(name.length);
  const size = value('size=');
  const mode = value('mode=');
  const mount = {
    ...(size !== undefined && { size_bytes: parseSize(size) }),
    ...(mode !== undefined && { mode: Number.parseInt(mode, 8) }),
    ...(options.lastIndexOf('exec') > options.lastIndexOf('noexec') && { exec: true }),
  };
  return [path, mount] as const;
}

function ulimitOf(text: string) {
  const pattern = /^(\w+)=(-1|\d{1,15})(?::(-1|\d{1,15}))?$/;
  const [name = '', soft, hard = soft] = parts('--ulimit', text, pattern, 'nofile=1024:4096');
  return [name, { soft: Number(soft), hard: Number(hard) }] as const;
}

function sysctlOf(text: string) {
  const [name = '', value = ''] = parts(
    '--sysctl',
    text,
    /^([^=]+)=(.+)$/,
    'net.core.somaxconn=1024',
  );
  return [name, value] as const;
}

function extraHostsOf(texts: readonly string[]) {
  const hosts = new Map<string, string[]>();
  for (const text of texts) {
    const pattern = /^([^:=]+)[:=]\[?([^[\]]+)\]?$/;
    const [name = '', address = ''] = parts('--add-host', text, pattern, 'nas:192.168.1.9');
    hosts.set(name, [...(hosts.get(name) ?? []), address]);
  }
  return Object.fromEntries(hosts);
}

function deviceOf(text: string) {
  const pattern = /^(\/[^:]*)(?::(\/[^:]*))?(?::([rwm]{1,3}))?$/;
  const [host = '', container = host, permissions] = parts(
    '--device',
    text,
    pattern,
    '/dev/ttyUSB0',
  );
  return { host, container, ...(permissions !== undefined && { permissions }) };
}

function hostPathOf(text: string) {
  const pattern = /^(\/[^:]*)(?::(\/[^:]*))?(?::(ro|rw))?$/;
  const [source = '', target = source, mode] = parts(
    '--host-path',
    text,
    pattern,
    '/proc:/host/proc:ro',
  );
  return { source, target, ...(mode === 'ro' && { read_only: true }) };
}

const noNewPrivileges = /^no-new-privileges(?:[=:](true|false))?$/;

/** Returns undefined if no container flag is set. The server validates the values. */
export function containerOptionsOf(flags: ContainerFlags): ContainerOptions | undefined {
  const { securityOpt = [] } = flags;
  const restriction = securityOpt.findLast((option) => noNewPrivileges.test(option));
  const otherOptions = securityOpt.filter((option) => !noNewPrivileges.test(option));
  const fields: { [Name in keyof ContainerOptions]: ContainerOptions[Name] | undefined } = {
    user: flags.user,
    group_add: flags.groupAdd,
    hostname: flags.hostname,
    read_only: flags.readOnly,
    init: flags.init,
    stop_signal: flags.stopSignal,
    shm_bytes: flags.shmSize,
    tmpfs: flags.tmpfs && Object.fromEntries(flags.tmpfs.map(tmpfsOf)),
    cap_drop: flags.capDrop,
    no_new_privileges: restriction === undefined ? undefined : !restriction.endsWith('false'),
    ulimits: flags.ulimit && Object.fromEntries(flags.ulimit.map(ulimitOf)),
    sysctls: flags.sysctl && Object.fromEntries(flags.sysctl.map(sysctlOf)),
    dns: flags.dns,
    dns_search: flags.dnsSearch,
    dns_options: flags.dnsOption,
    extra_hosts: flags.addHost && extraHostsOf(flags.addHost),
    privileged: flags.privileged,
    cap_add: flags.capAdd,
    devices: flags.device?.map(deviceOf),
    security_opt: otherOptions.length > 0 ? otherOptions : undefined,
    host_pid: flags.pid && true,
    host_ipc: flags.ipc && true,
    host_paths: flags.hostPath?.map(hostPathOf),
  };
  const given = Object.entries(fields).filter(([, value]) => value !== undefined);
  return given.length === 0 ? undefined : Object.fromEntries(given);
}
