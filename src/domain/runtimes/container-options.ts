/**
 * The schema of `spec.container`: the settings of a container, with the names and meanings that
 * they have in Docker. `src/execution/runtimes/engine/model/check-options.ts` validates the values that a
 * schema cannot describe well.
 */
import { optional, Type, type Wire } from '../../lib/schema.ts';

const closed = { additionalProperties: false } as const;
const text = (maxLength: number, description?: string) =>
  Type.String({
    minLength: 1,
    maxLength,
    pattern: '^[^\\u0000]*$',
    ...(description !== undefined && { description }),
  });
const texts = (description: string, maxItems = 64) =>
  Type.Array(text(256), { maxItems, description });
const flag = (description: string) => Type.Boolean({ description });
const bytes = (description: string) => Type.Integer({ minimum: 1, maximum: 2 ** 50, description });
const Path = text(4096);
const Limit = Type.Integer({ minimum: -1, maximum: 2 ** 53 - 1, description: '-1 is unlimited' });
const entries = (description: string) => ({ maxProperties: 64, description });

const Settings = Type.Object(
  {
    ...optional({
      user: text(256, 'USER or USER:GROUP, by name or id; default: the image’s user'),
      group_add: texts('additional groups, by name or id'),
      hostname: text(64, 'host name inside the container'),
      read_only: flag('mount the root file system read-only'),
      init: flag('run an init process as PID 1, which forwards signals and reaps processes'),
      tty: flag('give the command a pseudo-terminal, which merges stderr into stdout'),
      stop_signal: text(16, 'signal that stops the container, such as SIGINT'),
      shm_bytes: bytes(
        'size of /dev/shm; default 64 MiB, or with a GPU the memory limit or half of the node’s memory',
      ),
      tmpfs: Type.Record(
        Type.String(),
        Type.Object(
          {
            ...optional({
              size_bytes: bytes('size limit'),
              mode: Type.Integer({ minimum: 0, maximum: 0o7777, description: 'permission bits' }),
              exec: flag('allow programs in it to be executed; default false'),
            }),
          },
          closed,
        ),
        entries('in-memory file systems, by mount point'),
      ),
      cap_drop: texts('capabilities to remove, such as CHOWN, or ALL'),
      no_new_privileges: flag('ignore setuid bits and file capabilities'),
      ulimits: Type.Record(
        Type.String(),
        Type.Object({ soft: Limit, hard: Limit }, closed),
        entries('resource limits by name, such as nofile'),
      ),
      sysctls: Type.Record(
        Type.String(),
        text(256),
        entries('kernel parameters of the container’s network and IPC namespaces'),
      ),
      dns: texts('addresses of DNS servers', 8),
      dns_search: texts('DNS search domains', 32),
      dns_options: texts('resolver options, such as ndots:2', 32),
      extra_hosts: Type.Record(
        Type.String(),
        Type.Array(text(64), { minItems: 1, maxItems: 8 }),
        entries('entries for /etc/hosts: maps a host name to addresses or `host-gateway`'),
      ),
      privileged: flag('privileged: all capabilities and devices, and no seccomp filter'),
      cap_add: texts('privileged: capabilities to add, such as NET_ADMIN, or ALL'),
      devices: Type.Array(
        Type.Object(
          {
            host: Path,
            container: Path,
            permissions: Type.Optional(text(3, 'any of r, w and m; default rwm')),
          },
          closed,
        ),
        { maxItems: 64, description: 'privileged: host devices, or directories of devices' },
      ),
      security_opt: texts('privileged: security options, such as seccomp=unconfined', 16),
      host_pid: flag('privileged: share the host’s PID namespace'),
      host_ipc: flag('privileged: share the host’s IPC namespace'),
      host_paths: Type.Array(
        Type.Object(
          { source: Path, target: Path, read_only: Type.Optional(Type.Boolean()) },
          closed,
        ),
        {
          maxItems: 64,
          description: 'privileged: host paths that need not be shared, such as the Docker socket',
        },
      ),
    }),
  },
  {
    ...closed,
    description:
      'container settings, as in Docker; requires an image, and the admin role for those marked as privileged',
  },
);
export type ContainerOptions = Wire<typeof Settings>;
export const ContainerOptions = Type.Unsafe<ContainerOptions>(Settings);

/**
 * The names of environment variables in an image, such as `discovery.type`. Docker accepts these, and a
 * shell does not. `__proto__` is unsafe as an object key, and `#` starts a comment in an `--env-file`.
 */
export const imageVariableName = /^(?!__proto__$|#)[^=\s\p{Cc}]+$/u;
