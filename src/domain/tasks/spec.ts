/**
 * The schemas of a task spec. `RequestedSpec` is the body of `POST /api/v1/tasks`. `TaskSpec` adds the
 * controller's fields, and is the stored spec and, with inputs resolved, the payload of `task_assign`.
 */

import { optional, type Static, Type } from '../../lib/schema.ts';
import { memoryLimits } from '../memory/limits.ts';
import { apiRoles } from '../roles.ts';
import { BuildOptions } from '../runtimes/build-options.ts';
import { ContainerOptions } from '../runtimes/container-options.ts';
import { isolationNames } from '../runtimes/isolation.ts';
import { ProjectNetwork } from '../runtimes/project-network.ts';
import { taskLimits } from './limits.ts';

export const priorities = { low: 1, normal: 2, high: 3, urgent: 4 } as const;
export type PriorityName = keyof typeof priorities;

/** Strategies for choosing among the nodes that have capacity for a task. */
export const placements = ['pack', 'spread'] as const;

/**
 * Rejects unknown properties. Without this, a `Type.Record` accepts keys that do not match its
 * pattern.
 */
const closed = { additionalProperties: false } as const;
/** A string of at most `max` characters without NUL, which would terminate a C string. */
const text = (max: number, description: string) =>
  Type.String({ minLength: 1, maxLength: max, pattern: '^[^\\u0000]*$', description });
const name = (max: number, description: string) =>
  Type.String({ maxLength: max, pattern: '^[A-Za-z0-9][A-Za-z0-9._-]*$', description });
// Use `[\s\S]`, because `.` stops at a newline and `a\n/../b` must be rejected too.
const relativePathPattern =
  '^(?!/)(?!([\\s\\S]*/)?\\.\\.(/|$))([^\\u0000\\\\]|\\\\x(5C|[89A-F][0-9A-F]))+$';
/**
 * A relative path in the working directory, without `..` or NUL. For `\x…` escapes see
 * `byte-names.ts`.
 */
const relativePath = (description: string) =>
  Type.String({
    minLength: 1,
    maxLength: taskLimits.pathLengthMax,
    pattern: relativePathPattern,
    description,
  });
export const Sha256 = Type.String({
  pattern: '^[0-9a-f]{64}$',
  description: 'SHA-256, lower-case hex',
});

export const SecretName = name(taskLimits.secretNameLengthMax, 'secret name, e.g. DB_PASSWORD');

export const VolumeName = name(taskLimits.secretNameLengthMax, 'volume name, e.g. data');

export const FileRef = Type.Object(
  {
    path: relativePath('path of the file in the working directory'),
    sha256: Sha256,
    size_bytes: Type.Integer({ minimum: 0, maximum: taskLimits.blobBytesMax }),
    mode: Type.Optional(
      Type.Integer({ minimum: 0, maximum: 0o777, description: 'permission bits' }),
    ),
  },
  closed,
);
export type FileRef = Static<typeof FileRef>;

/** The range is that of a JavaScript date. */
export const ModifiedAt = Type.Integer({
  minimum: -8.64e15,
  maximum: 8.64e15,
  description: 'modification time, in milliseconds since 1970',
});

/** A file, a directory or a symbolic link. The last two have the hash and size of an empty file. */
export const TreeEntry = Type.Object(
  {
    ...FileRef.properties,
    ...optional({
      modified_at_ms: ModifiedAt,
      directory: Type.Boolean({
        description: 'the entry is a directory; give the hash and size of an empty file',
      }),
      link: text(
        taskLimits.pathLengthMax,
        'the entry is a symbolic link with this relative target; give the hash and size of an empty file',
      ),
    }),
  },
  closed,
);
export type TreeEntry = Static<typeof TreeEntry>;

const archiveFields = {
  archives: Type.Array(
    Type.Object({ sha256: Sha256, size_bytes: FileRef.properties.size_bytes }, closed),
    {
      maxItems: taskLimits.syncArchivesMax,
      description: 'uploaded, uncompressed tar archives',
    },
  ),
  times: Type.Optional(
    Type.Object(
      { sha256: Sha256, size_bytes: FileRef.properties.size_bytes },
      {
        ...closed,
        description:
          'uploaded modification times: zlib-compressed JSON with a list for each archive, which has the difference of each entry from the previous one in milliseconds',
      },
    ),
  ),
  files: Type.Optional(
    Type.Integer({
      minimum: 0,
      maximum: taskLimits.syncEntriesMax,
      description: 'number of files in the archives, for display',
    }),
  ),
};

export const InputDirectory = Type.Object(
  { path: relativePath('destination in the working directory, or `.`'), ...archiveFields },
  closed,
);
export type InputDirectory = Static<typeof InputDirectory>;

export const TaskInput = Type.Object(
  {
    task: text(taskLimits.taskNameLengthMax, 'a task or job array, named as in `after`'),
    ...optional({
      source: relativePath('a file or directory among its outputs; default: all of them'),
      path: relativePath('destination in the working directory; default: `source`'),
    }),
  },
  closed,
);
export type TaskInput = Static<typeof TaskInput>;

const mountPoint = Type.String({ maxLength: taskLimits.pathLengthMax, pattern: '^/[^\\u0000]+$' });

const OwnerId = Type.Integer({ minimum: 0, maximum: 65_535 });

export const SeedAttributes = Type.Array(
  Type.Object(
    {
      path: relativePath('an entry, or `.` for the top directory'),
      ...optional({
        uid: OwnerId,
        gid: OwnerId,
        mode: Type.Integer({ minimum: 0, maximum: 0o3777, description: 'only for a directory' }),
      }),
    },
    closed,
  ),
  {
    maxItems: taskLimits.filesPerTaskMax + 1,
    description: 'the owners and directory modes of uploaded files',
  },
);
export type SeedAttributes = Readonly<Static<typeof SeedAttributes>>;

export const VolumeMount = Type.Object(
  {
    name: VolumeName,
    target: mountPoint,
    ...optional({
      read_only: Type.Boolean(),
      subpath: relativePath('directory or file in the volume to mount instead of its root'),
      no_copy: Type.Boolean({
        description: 'do not copy the image’s files at the mount point into an empty volume',
      }),
      seed: Type.Array(TreeEntry, {
        maxItems: taskLimits.filesPerTaskMax,
        description: 'uploaded files with which an empty volume is filled',
      }),
      seed_attributes: SeedAttributes,
    }),
  },
  closed,
);
export type VolumeMount = Static<typeof VolumeMount>;

export const HostMount = Type.Object(
  {
    source: text(
      taskLimits.pathLengthMax,
      'absolute path of a directory or file in a shared directory, or `NAME` or `NAME/PATH` for a shared file system',
    ),
    target: mountPoint,
    ...optional({
      writable: Type.Boolean({ description: 'requires a directory that is shared with --write' }),
      create: Type.Boolean({
        description:
          'create a missing source directory; requires a directory that is shared with --write',
      }),
      optional: Type.Boolean({
        description:
          'start without this read-only mount if its share is gone, and continue if the mount is lost',
      }),
      project: name(
        128,
        'the source is not shared, but approved for this Compose project, or with `None` for this work; requires `host_access`',
      ),
      approval: Type.Object(
        {
          origin: Type.Optional(
            text(64, 'id of the caller’s node, which is the default node of the path'),
          ),
        },
        {
          ...closed,
          description:
            'if the caller is an admin and no share covers the source, mount it anyway and pin the work to one node; not stored',
        },
      ),
      share: name(63, 'the name of a share around the absolute source, whose grants then apply'),
    }),
  },
  closed,
);
export type HostMount = Static<typeof HostMount>;

export const FileMount = Type.Object(
  {
    target: mountPoint,
    sha256: Sha256,
    size_bytes: FileRef.properties.size_bytes,
    mode: FileRef.properties.mode,
  },
  closed,
);
export type FileMount = Static<typeof FileMount>;

/** A file that a task produced. */
export const OutputFile = Type.Object(
  {
    ...FileRef.properties,
    packed_files: Type.Optional(
      Type.Integer({
        minimum: 1,
        maximum: taskLimits.outputFilesMax,
        description:
          'number of files in this tar archive; set only if the outputs were archived because there were too many to list',
      }),
    ),
  },
  closed,
);
export type OutputFile = Static<typeof OutputFile>;

/** The states of a task or job array that a notification can report. */
export const notifiedStates = ['running', 'completed', 'failed', 'timeout', 'cancelled'] as const;

/** The name of a notification channel. `all` and `browser` are built in. */
export const ChannelName = Type.String({ pattern: '^[a-z0-9][a-z0-9-]{0,31}$' });

export const ShareBatch = Type.Object(
  {
    directory: text(
      taskLimits.pathLengthMax,
      'the batch’s directory: `NAME` or `NAME/PATH` of a share, or an absolute path in a shared directory',
    ),
    lists: Type.Array(
      Type.Object(
        {
          words: Type.Array(
            text(
              taskLimits.pathLengthMax,
              'a pattern such as `**/*.{jpg,png}`, which stands for the files that it matches, or a literal value',
            ),
            { minItems: 1, maxItems: taskLimits.batchWordsMax },
          ),
          linked: Type.Optional(
            Type.Boolean({ description: 'pair the list with the one before it' }),
          ),
        },
        closed,
      ),
      { minItems: 1, maxItems: 16, description: 'each combination of their values is an item' },
    ),
    ...optional({
      destination: text(
        taskLimits.pathLengthMax,
        'the directory for the results, in a share of the same node; default: `directory`',
      ),
      item_inputs: Type.Array(text(taskLimits.pathLengthMax, '`LOCAL[:PATH]` with placeholders'), {
        maxItems: 64,
        description: 'the files of each item in `directory`, besides those that its values name',
      }),
      shell: Type.Boolean({ description: 'as in POST /api/v1/arrays' }),
      max_args: Type.Integer({
        minimum: 1,
        maximum: taskLimits.itemValuesMax,
        description: 'the number of combinations in one item',
      }),
      max_running: Type.Integer({ minimum: 1, maximum: taskLimits.arrayElementsMax }),
      fail_fast: Type.Boolean(),
      keep_order: Type.Boolean({ description: 'log the output of the items in their order' }),
      tag: Type.Boolean({ description: 'start each line of output with the values of its item' }),
    }),
  },
  {
    ...closed,
    description:
      'run the spec once for each item in a share, as `muster map --share` does; the task sends the files, and saves the results',
  },
);
export type ShareBatch = Static<typeof ShareBatch>;

/** The fields that a caller may set. The API publishes this schema under the name `TaskSpec`. */
export const RequestedSpec = Type.Object(
  {
    name: Type.Optional(text(taskLimits.taskNameLengthMax, 'display name')),
    driver: Type.Optional(Type.Enum(['exec'], { default: 'exec' })),
    command: Type.Array(
      Type.String({ maxLength: taskLimits.argumentBytesMax, pattern: '^[^\\u0000]*$' }),
      {
        description:
          'program and arguments, run without a shell; may be empty with an image, to use the image’s default command',
      },
    ),
    ...optional({
      image: Type.String({
        minLength: 1,
        maxLength: taskLimits.pathLengthMax,
        pattern: '^[^\\u0000]*$',
        description:
          'container image to run in: a registry image such as `python:3`, or an input file such as `./site.tar`',
      }),
      entrypoint: Type.Array(
        Type.String({ maxLength: taskLimits.argumentBytesMax, pattern: '^[^\\u0000]*$' }),
        {
          maxItems: 1024,
          description:
            'overrides the image’s entrypoint, which precedes the command; an empty list removes it',
        },
      ),
      build: BuildOptions,
      container: ContainerOptions,
      host_access: Type.Object(
        {
          project: ProjectNetwork.properties.project,
          node_id: Type.Optional(
            Type.String({ maxLength: 64, description: 'the node that has its paths' }),
          ),
        },
        {
          additionalProperties: false,
          description:
            'admins only: ties work with unshared host paths or privileges to a project and a node',
        },
      ),
      env: Type.Record(
        Type.String({ pattern: '^[A-Za-z_][A-Za-z0-9_]*$', maxLength: 256 }),
        Type.String({ maxLength: taskLimits.argumentBytesMax, pattern: '^[^\\u0000]*$' }),
        // `checkSpec` validates the names, so that the error can explain the problem.
        { additionalProperties: true, maxProperties: taskLimits.environmentVariablesMax },
      ),
      secrets: Type.Record(
        SecretName,
        Type.String({
          maxLength: 256,
          pattern:
            '^([A-Za-z_][A-Za-z0-9_]*|/run/secrets/[A-Za-z0-9][A-Za-z0-9._-]*|registry:[A-Za-z0-9._:-]+)$',
        }),
        {
          maxProperties: taskLimits.secretsPerTaskMax,
          description:
            'maps a secret name to the environment variable, or the file under /run/secrets, that receives its value; with `registry:HOST`, it is the `USER:PASSWORD` for pulling the image',
        },
      ),
      volumes: Type.Union(
        [
          Type.Array(VolumeMount, { maxItems: taskLimits.mountsPerTaskMax }),
          Type.Record(VolumeName, mountPoint, { maxProperties: taskLimits.mountsPerTaskMax }),
        ],
        {
          description:
            'volumes to mount, as a list or as a map from name to mount point; a volume outlives the task and stays on the node where it was created',
        },
      ),
      mounts: Type.Union(
        [
          Type.Array(HostMount, { maxItems: taskLimits.mountsPerTaskMax }),
          Type.Record(mountPoint, mountPoint, { maxProperties: taskLimits.mountsPerTaskMax }),
        ],
        {
          description:
            'shared host directories to mount, as a list or as a map from host path to read-only mount point; the task runs on a node that shares them',
        },
      ),
      files: Type.Array(FileMount, {
        maxItems: taskLimits.mountsPerTaskMax,
        description: 'uploaded files, each mounted read-only at its target',
      }),
      notify: Type.Array(ChannelName, {
        maxItems: 4,
        description:
          'the notification channels to use when the task ends: their names, `all` or `browser`',
      }),
      notify_on: Type.Array(Type.Enum([...notifiedStates]), {
        minItems: 1,
        maxItems: notifiedStates.length,
        description: 'the states that `notify` reports; default: all except `running`',
      }),
      caches: Type.Array(VolumeName, {
        maxItems: taskLimits.cachesPerTaskMax,
        description:
          'directories under `~/.cache`, such as `pip`, that persist on a node for later tasks of the same account',
      }),
      workdir: text(
        taskLimits.pathLengthMax,
        'directory in which the command starts: absolute, or relative to the working directory',
      ),
      lifetime: Type.Enum(['task', 'service'], {
        description:
          'a `service` is restarted whenever it exits, unless `restart` is set; default: `task`',
      }),
      restart: Type.Enum(['always', 'on-failure', 'no'], {
        description:
          'when a replica that exits is restarted (default: `always`); `max_retries` limits `on-failure`; a task accepts only `no`, which fails it if an attempt is lost or preempted, or if its node runs out of memory or disk space',
      }),
      ports: Type.Record(
        Type.String({ pattern: '^[a-z][a-z0-9_]*$', maxLength: taskLimits.portNameLengthMax }),
        Type.Object(
          {
            ...optional({
              number: Type.Integer({
                minimum: 1,
                maximum: 65_535,
                description: 'fixed port on which the program listens; default: a free port',
              }),
              publish: Type.Integer({
                minimum: 1,
                maximum: 65_535,
                description: 'services only: port on every gateway that forwards to this port',
              }),
              publish_address: Type.String({
                maxLength: 45,
                description:
                  'IP address on which gateways publish the port, such as 127.0.0.1; default: the gateway’s address',
              }),
              protocol: Type.Enum(['tcp', 'udp'], { description: 'default: tcp' }),
              private: Type.Boolean({
                description:
                  'true: the port has no gateway route and is reachable only through a link',
              }),
            }),
          },
          closed,
        ),
        {
          maxProperties: taskLimits.portsPerTaskMax,
          description:
            'named listening ports, available in the environment and arguments as `MUSTER_PORT_NAME`; the first is also `PORT`',
        },
      ),
      links: Type.Record(
        Type.String({ pattern: '^[a-z0-9]([a-z0-9-]*[a-z0-9])?$', maxLength: 63 }),
        Type.Integer({ minimum: 1, maximum: 65_535 }),
        {
          maxProperties: taskLimits.linksPerTaskMax,
          description:
            'services that the task can reach by name, each on the given port: { db: 5432 }',
        },
      ),
      project_network: ProjectNetwork,
      health: Type.Object(
        {
          ...optional({
            http: Type.String({
              maxLength: 1024,
              pattern: '^/[\\x21-\\x7e]*$',
              description: 'HTTP path on the first port; a status below 400 is healthy',
            }),
            command: Type.Array(Type.String({ maxLength: 16_384 }), {
              minItems: 1,
              maxItems: 1024,
              description: 'command to run in the task’s sandbox; exit status 0 is healthy',
            }),
            from_image: Type.Enum(['or_none', 'or_port'], {
              description:
                'run the image’s `HEALTHCHECK`, whose settings the other fields override; if it has none, the task is ready as soon as it runs (`or_none`) or when its first port accepts connections (`or_port`)',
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
              maximum: taskLimits.timeoutMsMax,
              description:
                'time allowed for the first successful check; default 120000; not used with `start_period_ms`',
            }),
            start_period_ms: Type.Integer({
              minimum: 0,
              maximum: taskLimits.timeoutMsMax,
              description:
                'selects Docker’s schedule: the first check runs after one interval, and failures do not count during this period',
            }),
            start_interval_ms: Type.Integer({
              minimum: 100,
              maximum: 3_600_000,
              description: 'interval during `start_period_ms`; default 5000',
            }),
            retries: Type.Integer({
              minimum: 1,
              maximum: 100_000,
              description: 'consecutive failed checks after which the task is unhealthy; default 3',
            }),
            on_unhealthy: Type.Enum(['restart', 'unready'], {
              description:
                '`unready` keeps an unhealthy task running, without requests, until a check passes; default `restart`',
            }),
            disable: Type.Boolean({ description: 'true: the task is ready as soon as it runs' }),
          }),
        },
        {
          ...closed,
          description: 'health check; default: the first port accepts connections',
        },
      ),
      stdin: Type.Enum(['none', 'stream'], {
        description:
          'with `stream`, the client sends stdin to PUT /api/v1/tasks/{id}/stdin; a retry reads the input again from the start',
      }),
      terminal: Type.Boolean({
        description:
          'run the command on a terminal, starting when a client first attaches: GET /api/v1/attach?task={id}',
      }),
      start_at: Type.String({
        maxLength: 40,
        pattern: '^\\d{4}-\\d\\d-\\d\\dT[0-9:.]+(Z|[+-]\\d\\d:?\\d\\d)$',
        description: 'earliest start time, ISO 8601',
      }),
      after: Type.Record(
        Type.String({ pattern: '^[^\\u0000]+$', maxLength: taskLimits.taskNameLengthMax }),
        Type.Enum(['ok', 'any', 'failed', 'not_ok']),
        {
          maxProperties: taskLimits.batchTasksMax,
          description:
            'tasks and job arrays to wait for, by id or by name within one submission, each with its required outcome; ' +
            'the task is cancelled if one has a different outcome; `not_ok` is `failed` or cancelled',
        },
      ),
      sync: Type.Object(archiveFields, {
        ...closed,
        description:
          'a directory tree to extract into the working directory; an input with the same path takes precedence',
      }),
      implicit_sync: Type.Boolean({
        description:
          '`sync` is the project that the command line has chosen, which includes data that Git ignores',
      }),
      packages: Type.Object(
        optional({
          names: Type.Array(text(200, 'NAME or conda:NAME from conda-forge, or pip:NAME'), {
            maxItems: 200,
            description: 'each may have a version, as in `ffmpeg=7` or `pip:requests>=2`',
          }),
          files: Type.Array(
            relativePath('a requirements.txt, pyproject.toml, uv.lock or environment.yml'),
            {
              maxItems: 32,
              description:
                'relative to the input directory `.muster-packages`, whose files only the installation gets',
            },
          ),
          python: Type.String({
            pattern: '^3\\.\\d{1,2}$',
            description: 'version of Python, unless the packages name one, e.g. 3.12',
          }),
        }),
        {
          ...closed,
          description:
            'programs and libraries that each node installs once per account, and puts first on PATH; the installation has network access unless `network` is false',
        },
      ),
      setup: text(
        taskLimits.argumentBytesMax,
        'shell command that builds an environment in the working directory, once per node, account and version of the files that it reads; it has network access unless `network` is false',
      ),
      inputs: Type.Array(TreeEntry, { maxItems: taskLimits.filesPerTaskMax }),
      input_directories: Type.Array(InputDirectory, {
        maxItems: taskLimits.filesPerTaskMax,
        description: 'directories with too many files for `inputs`, as archives',
      }),
      task_inputs: Type.Array(TaskInput, {
        maxItems: taskLimits.filesPerTaskMax,
        description:
          'outputs of other tasks; each task is added to `after`, unless it is there already',
      }),
      outputs: Type.Array(relativePath('a file, a directory or a glob, e.g. out/*'), {
        maxItems: taskLimits.filesPerTaskMax,
      }),
      output_changes: Type.Boolean({
        description:
          'also store every file that the command creates or changes, except hidden ones; these never fail the task; `.` in `outputs` sets this field',
      }),
      checkpoint: Type.Object(
        {
          path: relativePath('directory in the working directory, e.g. ckpt'),
          ...optional({
            interval_ms: Type.Integer({
              minimum: 1000,
              maximum: taskLimits.timeoutMsMax,
              description: 'time between periodic saves; default 300000',
            }),
            resume_from: name(
              64,
              'id of a finished task whose checkpoint the first attempt receives',
            ),
          }),
        },
        {
          ...closed,
          description:
            'a directory that is saved periodically and when an attempt ends, and restored for the next attempt',
        },
      ),
      memory_inputs: Type.Record(
        relativePath('path of the file in the working directory'),
        Type.String({ pattern: '^[0-9a-f]{16}$' }),
        {
          maxProperties: memoryLimits.memoryFilesPerTaskMax,
          description:
            'maps a file path to the handle of a remote memory region, which is read directly from its node',
        },
      ),
      memory_outputs: Type.Array(
        Type.String({
          minLength: 1,
          maxLength: 40,
          pattern: '^(?!/)(?!(.*/)?\\.\\.(/|$))[A-Za-z0-9._/-]+$',
        }),
        {
          maxItems: memoryLimits.memoryFilesPerTaskMax,
          description:
            'files to store in remote memory for a day, labelled with the task id and their path',
        },
      ),
      resources: Type.Object(
        {
          ...optional({
            cpus: Type.Number({
              exclusiveMinimum: 0,
              maximum: 4096,
              description:
                'CPU cores to reserve (default: 1, or 0 for a service); if set, also the CPU limit',
            }),
            memory_bytes: Type.Integer({
              minimum: 1 << 20,
              maximum: 2 ** 50,
              description: 'memory to reserve (default: 64 MiB); if set, also the memory limit',
            }),
            disk_bytes: Type.Integer({
              minimum: 0,
              maximum: 2 ** 53 - 1,
              description: 'disk space that must be free; also the limit on disk usage',
            }),
            gpus: Type.Integer({
              minimum: 0,
              maximum: 64,
              description:
                'number of GPUs; exclusive unless gpu_memory_bytes or gpu_memory_auto is set',
            }),
            all_gpus: Type.Literal(true, {
              description: 'assign every suitable GPU of the node; `gpus` is then the minimum',
            }),
            gpu_memory_bytes: Type.Integer({
              minimum: 0,
              maximum: 2 ** 50,
              description:
                'memory to reserve on each GPU; the task is stopped if it takes what another has reserved. 0 shares a GPU without a reservation',
            }),
            gpu_memory_auto: Type.Literal(true, {
              description: 'share GPUs by the measured use of similar tasks, without a reservation',
            }),
            gpu_compute_capability: Type.Number({
              minimum: 1,
              maximum: 99,
              description: 'minimum compute capability, e.g. 8.6',
            }),
          }),
        },
        closed,
      ),
      limits: Type.Object(
        {
          cpus: Type.Optional(
            Type.Number({
              exclusiveMinimum: 0,
              maximum: 4096,
              description: 'CPU limit that reserves nothing; default: `resources.cpus`',
            }),
          ),
          memory_bytes: Type.Optional(
            Type.Integer({
              minimum: 1 << 20,
              maximum: 2 ** 50,
              description: 'memory limit that reserves nothing; default: `resources.memory_bytes`',
            }),
          ),
          pids: Type.Optional(Type.Integer({ minimum: 1, maximum: 4_194_304 })),
          file_size_bytes: Type.Optional(Type.Integer({ minimum: 0, maximum: 2 ** 53 - 1 })),
          output_bytes: Type.Optional(
            Type.Integer({ minimum: 0, maximum: taskLimits.outputBytesMax }),
          ),
        },
        closed,
      ),
      requirements: Type.Object(
        {
          ...optional({
            node: text(
              taskLimits.selectorLengthMax,
              'node name, id or selector, such as `vram>8g os:debian -rack:2`',
            ),
            platform: name(32, 'linux, android, windows or darwin; by default linux or android'),
            architecture: name(32, 'x64, arm64 …'),
            tags: Type.Array(name(64, 'tag'), {
              maxItems: 32,
              description: 'the node must have all of these tags',
            }),
          }),
        },
        closed,
      ),
      isolation: Type.Enum([...isolationNames], {
        description: 'isolation level; default: the highest that the node supports, up to sandbox',
      }),
      fresh_sandbox: Type.Boolean({
        description:
          'job arrays only: give each task a new sandbox, instead of one per slot that is emptied between tasks',
      }),
      network: Type.Boolean({
        description:
          'allow outbound network access from the task’s own network namespace; default false',
      }),
      host_network: Type.Boolean({
        description:
          'run in the node’s network namespace, with access to its loopback addresses; requires an admin’s permission unless the node allows it for everyone; false: a task with ports runs only on nodes that can isolate them',
      }),
      nodes: Type.Integer({
        minimum: 1,
        maximum: taskLimits.jobNodesMax,
        description:
          'run as a multi-node job on this many nodes at once; implies `host_network`, and `resources` apply to each node; submit it to POST /api/v1/arrays',
      }),
      processes_per_node: Type.Integer({
        minimum: 1,
        maximum: 4096,
        description:
          'multi-node jobs only: processes that torchrun or MPI starts on each node; default: one per GPU, or 1',
      }),
      mpi: Type.Boolean({
        description: 'multi-node jobs only: start the command with Open MPI or MPICH on all nodes',
      }),
      placement: Type.Enum([...placements], {
        description:
          'pack: the fullest node that fits; spread: the emptiest node, away from other tasks of the same group. ' +
          'Default: the fastest node that has room for a job, and otherwise the least loaded one',
      }),
      priority: Type.Enum(['low', 'normal', 'high', 'urgent'], {
        description: 'scheduling priority; default: `normal`',
      }),
      private: Type.Boolean({
        description: 'other submitters cannot read the logs and outputs of the task',
      }),
      copy_of: text(
        taskLimits.taskNameLengthMax,
        'the service from which this one-off task was derived; the task belongs to the owner of that service; a schedule runs the service’s current spec with its own name, command, entrypoint, workdir, env and container.user',
      ),
      preemptible: Type.Boolean({
        description:
          'a service or an urgent task may stop this task, which is then queued again without using up a retry',
      }),
      timeout_ms: Type.Integer({
        minimum: 1,
        maximum: taskLimits.timeoutMsMax,
        description: 'wall-clock limit of one attempt',
      }),
      grace_ms: Type.Integer({
        minimum: 0,
        maximum: taskLimits.graceMsMax,
        description:
          'grace period between SIGTERM and SIGKILL; default 10000; the owner of a node may set a lower limit',
      }),
      max_retries: Type.Integer({
        minimum: 0,
        maximum: taskLimits.retriesMax,
        description:
          'maximum number of retries (default: 0); lost attempts are replaced and do not count',
      }),
      retry_on: Type.Array(Type.Enum(['failed', 'timeout']), {
        maxItems: 2,
        description: 'outcomes that are retried; default failed and timeout',
      }),
      retry_delay_ms: Type.Integer({
        minimum: 0,
        maximum: taskLimits.timeoutMsMax,
        description: 'initial retry backoff, doubled after each retry; default 1000',
      }),
      on_oom: Type.Enum(['fail', 'continue'], {
        description:
          'outcome if the OOM killer terminates a process but the command still exits with 0; default fail',
      }),
      on_disconnect: Type.Enum(['reschedule', 'exclusive', 'wait'], {
        description:
          'if the node is disconnected: `reschedule` (default) starts a new attempt, so the task may run twice at once; `exclusive` first waits until the node has killed the attempt; `wait` waits for the node',
      }),
      replace_after_ms: Type.Integer({
        minimum: 1000,
        maximum: taskLimits.timeoutMsMax,
        description: 'reschedule the task after its node has been unreachable for this long',
      }),
      allow_untrusted: Type.Boolean({
        description:
          'allow untrusted nodes, which can read the task and forge its results; has no effect with secrets, volumes or links',
      }),
      receipt: Type.Boolean({
        description:
          'have the node sign a receipt for the result; default: true with `outputs`, `reuse` or `verify`',
      }),
      reuse: Type.Boolean({
        description:
          'take the result of an identical task of the same account instead of running, if there is one',
      }),
      verify: Type.Integer({
        minimum: 2,
        maximum: taskLimits.verifyNodesMax,
        description: 'run the task on different nodes until this many report the same result',
      }),
      share_batch: ShareBatch,
      queue_if_unsatisfiable: Type.Boolean({
        description: 'queue the task even if no known node could ever run it',
      }),
    }),
  },
  closed,
);
export type RequestedSpec = Static<typeof RequestedSpec>;

/** The fields that only the controller sets. The API neither accepts nor returns them. */
const controllerFields = optional({
  container_id: name(64, 'the replicas with the same id keep the files of their container'),
  layer_id: name(64, 'like `container_id`, for a replica that also has /work'),
  data_volume: name(64, 'the volume with the files that earlier replicas have written'),
  stop_before: Type.Array(Type.String({ minLength: 1, maxLength: 64 }), {
    maxItems: 1024,
    description:
      'services that a node stops only after this task when it shuts down, in addition to `links`',
  }),
  packages_revision: Type.Integer({
    minimum: 0,
    description: 'changes when the versions of `packages` are chosen again',
  }),
  untrusted_node: name(64, 'the untrusted node that `requirements.node` names'),
  role_max: Type.Enum([...apiRoles], {
    description:
      'highest role that policies and nodes see for work from a memory ticket, which has a lower role than its key',
  }),
});

const SubmittedSpec = Type.Object({ ...RequestedSpec.properties, ...controllerFields }, closed);

export const TaskSpec = Type.Object(
  {
    ...SubmittedSpec.properties,
    /** The batch that this task coordinates. Only the controller sets it; see share-batch.ts. */
    coordinates: Type.Optional(Type.Unsafe<Static<typeof SubmittedSpec>>(Type.Object({}))),
  },
  closed,
);
export type TaskSpec = Static<typeof TaskSpec>;

/** Returns the spec as the API shows it, which a caller can submit again. */
export function withoutControllerFields(spec: TaskSpec): RequestedSpec {
  const shown = { ...(spec.coordinates ?? spec) };
  for (const field of Object.keys(controllerFields)) Reflect.deleteProperty(shown, field);
  return shown;
}

/** The outcome that a task requires of a dependency. */
export type DependencyCondition = NonNullable<TaskSpec['after']>[string];

/** Returns the input path of an image (`./site.tar` → `site.tar`), or null for a registry image. */
export function inputOfImage(image: string): string | null {
  return image.startsWith('./') ? image.slice(2) : null;
}

export function isRelativePath(path: string): boolean {
  return path.length <= taskLimits.pathLengthMax && new RegExp(relativePathPattern).test(path);
}
