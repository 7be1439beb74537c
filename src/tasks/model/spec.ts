import { limits } from '../../lib/limits.ts';
import { optional, type Static, Type } from '../../lib/schema.ts';

/**
 * What a caller asks for: the body of `POST /api/v1/tasks`, the spec kept in the store, and (with the
 * inputs resolved) the payload of `task_assign`. Snake case, because it is wire data from end to end.
 */

export const priorities = { low: 1, normal: 2, high: 3, urgent: 4 } as const;
export type PriorityName = keyof typeof priorities;

/** Which of the machines with room for it a task prefers. */
export const placements = ['pack', 'spread'] as const;

/** The rungs of the isolation ladder: 0 none, 1 limits, 2 sandbox, 3 container, 4 microVM. */
export const isolationLevels = {
  none: 0,
  limits: 1,
  sandbox: 2,
  container: 3,
  microvm: 4,
} as const;
export type IsolationName = keyof typeof isolationLevels;

/** Of a record it means the keys, which else are free whatever their pattern says. */
const closed = { additionalProperties: false } as const;
/** No NUL (C strings end there), at most `max` characters. */
const text = (max: number, description: string) =>
  Type.String({ minLength: 1, maxLength: max, pattern: '^[^\\u0000]*$', description });
const name = (max: number, description: string) =>
  Type.String({ maxLength: max, pattern: '^[A-Za-z0-9][A-Za-z0-9._-]*$', description });
/** A path inside the work folder: relative, no `..` segment, no NUL. For `\x…` see `byte-names.ts`. */
const relativePath = (description: string) =>
  Type.String({
    minLength: 1,
    maxLength: limits.pathLengthMax,
    // No dot, which stops at a line end: `a\n/../b` leads out as well.
    pattern: '^(?!/)(?!([\\s\\S]*/)?\\.\\.(/|$))([^\\u0000\\\\]|\\\\x(5C|[89A-F][0-9A-F]))+$',
    description,
  });
export const Sha256 = Type.String({
  pattern: '^[0-9a-f]{64}$',
  description: 'SHA-256, lower-case hex',
});

export const SecretName = name(limits.secretNameLengthMax, 'of a secret, e.g. DB_PASSWORD');

export const VolumeName = name(limits.secretNameLengthMax, 'of a volume, e.g. data');

export const FileRef = Type.Object(
  {
    path: relativePath('where the file stands in the work folder'),
    sha256: Sha256,
    size_bytes: Type.Integer({ minimum: 0, maximum: limits.blobBytesMax }),
    mode: Type.Optional(
      Type.Integer({ minimum: 0, maximum: 0o777, description: 'permission bits' }),
    ),
  },
  closed,
);
export type FileRef = Static<typeof FileRef>;

/** A file that a task produced. */
export const OutputFile = Type.Object(
  {
    ...FileRef.properties,
    packed_files: Type.Optional(
      Type.Integer({
        minimum: 1,
        maximum: limits.outputFilesMax,
        description: 'it is a tar archive of so many output files, which are too many for a list',
      }),
    ),
  },
  closed,
);
export type OutputFile = Static<typeof OutputFile>;

/** In its work folder: what it writes there says how far it is. */
export const progressFile = '.muster-progress';

/** The ways to tell people, as alerts call them. */
export const noticeChannels = ['all', 'browser', 'email', 'ntfy', 'webhook', 'command'] as const;

export const TaskSpec = Type.Object(
  {
    name: Type.Optional(text(limits.taskNameLengthMax, 'a label for people')),
    driver: Type.Optional(Type.Enum(['exec'], { default: 'exec' })),
    command: Type.Array(
      Type.String({ maxLength: limits.argumentBytesMax, pattern: '^[^\\u0000]*$' }),
      {
        description:
          'program and arguments; no shell is involved. With an image it may be empty: then the image’s own',
      },
    ),
    ...optional({
      image: Type.String({
        minLength: 1,
        maxLength: limits.pathLengthMax,
        pattern: '^[^\\u0000]*$',
        description:
          'a container image to run it in: `python:3` of a registry, or `./site.tar`, which is one of the inputs',
      }),
      entrypoint: Type.Array(
        Type.String({ maxLength: limits.argumentBytesMax, pattern: '^[^\\u0000]*$' }),
        {
          minItems: 1,
          maxItems: 1024,
          description: 'stands before the command, instead of what the image has for that',
        },
      ),
      env: Type.Record(
        Type.String({ pattern: '^[A-Za-z_][A-Za-z0-9_]*$', maxLength: 256 }),
        Type.String({ maxLength: limits.argumentBytesMax, pattern: '^[^\\u0000]*$' }),
        // `checkSpec` says of names what is wrong with them.
        { additionalProperties: true, maxProperties: limits.environmentVariablesMax },
      ),
      secrets: Type.Record(
        SecretName,
        Type.String({
          maxLength: 256,
          pattern: '^([A-Za-z_][A-Za-z0-9_]*|/run/secrets/[A-Za-z0-9][A-Za-z0-9._-]*)$',
        }),
        {
          maxProperties: limits.secretsPerTaskMax,
          description:
            'by the name of a secret, the variable that holds its value, or a file below /run/secrets',
        },
      ),
      volumes: Type.Record(
        VolumeName,
        Type.String({ maxLength: limits.pathLengthMax, pattern: '^/[^\\u0000]+$' }),
        {
          maxProperties: limits.volumesPerTaskMax,
          description:
            'by the name of a volume, where its files are for the program: they outlive it, on the node on which it was first',
        },
      ),
      mounts: Type.Record(
        Type.String({ maxLength: limits.pathLengthMax, pattern: '^/[^\\u0000]+$' }),
        Type.String({ maxLength: limits.pathLengthMax, pattern: '^/[^\\u0000]+$' }),
        {
          maxProperties: limits.volumesPerTaskMax,
          description:
            'by the path of a folder that owners of machines share, where the program can read it: it runs on one of these',
        },
      ),
      notify: Type.Array(Type.Enum([...noticeChannels]), {
        maxItems: 4,
        description:
          'who is told when it is done: channels of alerts, as this cluster has them, and browsers',
      }),
      caches: Type.Array(VolumeName, {
        maxItems: limits.cachesPerTaskMax,
        description:
          'names of folders below `~/.cache` that later tasks of the same account find again on that node: `pip`',
      }),
      workdir: text(
        limits.pathLengthMax,
        'where it begins: a path in its work folder, or from the root',
      ),
      lifetime: Type.Enum(['task', 'service'], {
        description: 'service: it begins again whenever it ends, however it ended; default task',
      }),
      ports: Type.Record(
        Type.String({ pattern: '^[a-z][a-z0-9_]*$', maxLength: limits.portNameLengthMax }),
        Type.Object(
          {
            ...optional({
              number: Type.Integer({
                minimum: 1,
                maximum: 65_535,
                description: 'where the program listens whatever it is told; default: a free port',
              }),
              publish: Type.Integer({
                minimum: 1,
                maximum: 65_535,
                description: 'of a service: a TCP port of every gateway that leads there',
              }),
              private: Type.Boolean({
                description:
                  'true: the port has no gateway route and is reachable only through a link',
              }),
            }),
          },
          closed,
        ),
        {
          maxProperties: limits.portsPerTaskMax,
          description:
            'where it listens, by name: `MUSTER_PORT_NAME`, the first also `PORT`, in its environment and its arguments',
        },
      ),
      links: Type.Record(
        Type.String({ pattern: '^[a-z0-9]([a-z0-9-]*[a-z0-9])?$', maxLength: 63 }),
        Type.Integer({ minimum: 1, maximum: 65_535 }),
        {
          maxProperties: limits.linksPerTaskMax,
          description: 'services that it reaches by their names, each at this port: { db: 5432 }',
        },
      ),
      health: Type.Object(
        {
          ...optional({
            http: Type.String({
              maxLength: 1024,
              pattern: '^/[\\x21-\\x7e]*$',
              description: 'path on its first port that answers with a status below 400',
            }),
            command: Type.Array(Type.String({ maxLength: 16_384 }), {
              minItems: 1,
              maxItems: 1024,
              description:
                'run beside its program, in the same sandbox: it is healthy when this ends with 0',
            }),
            interval_ms: Type.Integer({
              minimum: 100,
              maximum: 3_600_000,
              description: 'default 5000',
            }),
            timeout_ms: Type.Integer({
              minimum: 100,
              maximum: 600_000,
              description: 'default 5000',
            }),
            start_ms: Type.Integer({
              minimum: 1000,
              maximum: limits.timeoutMsMax,
              description: 'how long it may take until it is healthy at first; default 120000',
            }),
          }),
        },
        {
          ...closed,
          description:
            'how to find out whether it can be used; default: its first port accepts connections',
        },
      ),
      stdin: Type.Enum(['none', 'stream'], {
        description:
          'stream: sent with PUT /api/v1/tasks/{id}/stdin; a retry reads it again from the start',
      }),
      terminal: Type.Boolean({
        description:
          'its command runs on a terminal, from when somebody first opens that: GET /api/v1/attach?task={id}',
      }),
      start_at: Type.String({
        maxLength: 40,
        pattern: '^\\d{4}-\\d\\d-\\d\\dT[0-9:.]+(Z|[+-]\\d\\d:?\\d\\d)$',
        description: 'it does not start before this time, ISO 8601',
      }),
      after: Type.Record(
        Type.String({ pattern: '^[^\\u0000]+$', maxLength: limits.taskNameLengthMax }),
        Type.Enum(['ok', 'any', 'failed']),
        {
          maxProperties: limits.batchTasksMax,
          description:
            'tasks and groups that it runs after, by id, or by name in one submission, and how these are to end: when ' +
            'one ends otherwise, it is cancelled',
        },
      ),
      inputs: Type.Array(FileRef, { maxItems: limits.filesPerTaskMax }),
      outputs: Type.Array(relativePath('a file, a folder or a glob, e.g. out/*'), {
        maxItems: limits.filesPerTaskMax,
      }),
      memory_inputs: Type.Record(
        relativePath('where it stands in the work folder'),
        Type.String({ pattern: '^[0-9a-f]{16}$' }),
        {
          maxProperties: limits.memoryFilesPerTaskMax,
          description:
            'regions of remote memory that it finds as files, by their handles: they come straight from their nodes',
        },
      ),
      memory_outputs: Type.Array(
        Type.String({
          minLength: 1,
          maxLength: 40,
          pattern: '^(?!/)(?!(.*/)?\\.\\.(/|$))[A-Za-z0-9._/-]+$',
        }),
        {
          maxItems: limits.memoryFilesPerTaskMax,
          description:
            'files that it leaves in remote memory for a day, labelled with its id and their path',
        },
      ),
      resources: Type.Object(
        {
          ...optional({
            cpus: Type.Number({
              exclusiveMinimum: 0,
              maximum: 4096,
              description: 'default 1, of a service 0; a limit when given',
            }),
            memory_bytes: Type.Integer({
              minimum: 1 << 20,
              maximum: 2 ** 50,
              description: 'default 64 MiB reserved; a limit when given',
            }),
            disk_bytes: Type.Integer({ minimum: 0, maximum: 2 ** 53 - 1 }),
            gpus: Type.Integer({
              minimum: 0,
              maximum: 64,
              description: 'whole GPUs; with gpu_memory_bytes, GPUs shared with other tasks',
            }),
            gpu_memory_bytes: Type.Integer({
              minimum: 1 << 20,
              maximum: 2 ** 50,
              description: 'measured free memory that each GPU must have, reserved',
            }),
            gpu_compute_capability: Type.Number({
              minimum: 1,
              maximum: 99,
              description: 'the least, e.g. 8.6',
            }),
          }),
        },
        closed,
      ),
      limits: Type.Object(
        {
          pids: Type.Optional(Type.Integer({ minimum: 1, maximum: 4_194_304 })),
          file_size_bytes: Type.Optional(Type.Integer({ minimum: 0, maximum: 2 ** 53 - 1 })),
          output_bytes: Type.Optional(Type.Integer({ minimum: 0, maximum: limits.outputBytesMax })),
        },
        closed,
      ),
      requirements: Type.Object(
        {
          ...optional({
            node: text(
              limits.whereLengthMax,
              'where it may run: name or id of a node, or what is true of it: `vram>8g os:debian -rack:2`',
            ),
            platform: name(32, 'linux, darwin, android …'),
            architecture: name(32, 'x64, arm64 …'),
            tags: Type.Array(name(64, 'tag'), { maxItems: 32, description: 'all are needed' }),
          }),
        },
        closed,
      ),
      isolation: Type.Enum(['none', 'limits', 'sandbox', 'container', 'microvm'], {
        description: 'the level to run at; default: the highest the node has, up to sandbox',
      }),
      network: Type.Boolean({ description: 'may a sandboxed task use the network? default false' }),
      placement: Type.Enum([...placements], {
        description:
          'pack: the fullest machine with room for it; spread: the emptiest, away from the rest of its group. ' +
          'Default: the emptiest',
      }),
      priority: Type.Enum(['low', 'normal', 'high', 'urgent']),
      timeout_ms: Type.Integer({
        minimum: 1,
        maximum: limits.timeoutMsMax,
        description: 'wall-clock limit of one attempt',
      }),
      grace_ms: Type.Integer({
        minimum: 0,
        maximum: limits.graceMsMax,
        description:
          'time to save its work between SIGTERM and SIGKILL; default 10000; the owner of a node may allow less',
      }),
      max_retries: Type.Integer({
        minimum: 0,
        maximum: limits.retriesMax,
        description: 'default 0; lost attempts are always replaced and do not count',
      }),
      retry_on: Type.Array(Type.Enum(['failed', 'timeout']), {
        maxItems: 2,
        description: 'which ends are retried; default failed and timeout',
      }),
      retry_delay_ms: Type.Integer({
        minimum: 0,
        maximum: limits.timeoutMsMax,
        description: 'first back-off, doubled each time; default 1000',
      }),
      on_oom: Type.Enum(['fail', 'continue'], {
        description:
          'when the kernel kills a part of it for want of memory, and the command ends with 0 all the same: default fail',
      }),
      on_disconnect: Type.Enum(['reschedule', 'exclusive', 'wait']),
      replace_after_ms: Type.Integer({ minimum: 1000, maximum: limits.timeoutMsMax }),
      queue_if_unsatisfiable: Type.Boolean({
        description: 'queue even when no known node could ever run it',
      }),
    }),
  },
  closed,
);
export type TaskSpec = Static<typeof TaskSpec>;
/** How a task is to end for another to run after it. */
export type AfterEnd = NonNullable<TaskSpec['after']>[string];

/** `./site.tar` → `site.tar`; null: it is in a registry. */
export function inputOfImage(image: string): string | null {
  return image.startsWith('./') ? image.slice(2) : null;
}
