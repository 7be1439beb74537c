/** Translates Retire-Cluster's task types into task specs, and their output into its result format. */

import { TaskSpec } from '../../../../domain/tasks/spec.ts';
import { MusterError } from '../../../../lib/errors.ts';
import { optional, type Static, type TSchema, Type } from '../../../../lib/schema.ts';

const closed = { additionalProperties: false } as const;
const Seconds = Type.Number({ exclusiveMinimum: 0, maximum: 86_400 });
const Text = Type.String({ minLength: 1 });
const Amount = Type.Union([Type.Number({ minimum: 0, maximum: 1e6 }), Type.Null()]);
const Name = Type.Union([Type.String(), Type.Null()]);
/** Retire-Cluster's default for `timeout_seconds`. */
const timeoutSecondsDefault = 300;

/** What a task has run and printed. */
export interface TaskOutput {
  readonly command: readonly string[];
  readonly exitCode: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

interface TaskType<Payload extends TSchema = TSchema> {
  readonly payload: Payload;
  /** Whether the command needs Python on the node. */
  readonly usesPython?: boolean;
  spec(payload: Static<Payload>): Pick<TaskSpec, 'command' | 'env' | 'network' | 'timeout_ms'>;
  /** Returns the `result_data` of a task that has completed. */
  result(output: TaskOutput): unknown;
}

function taskType<Payload extends TSchema>(type: TaskType<Payload>): TaskType {
  return type;
}

const python = (script: string, ...args: readonly string[]) => ['python3', '-c', script, ...args];

const evaluateScript = `import json, sys
print(json.dumps(eval(sys.argv[1], {}), default=repr))`;

const systemInfoScript = `import json, os, platform
print(json.dumps({"platform": platform.system().lower(), "architecture": platform.machine(),
  "python_version": platform.python_version(), "cpu_count": os.cpu_count(),
  "memory_total_gb": round(os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / 2**30, 2)}))`;

// The request is in the environment, because its headers may hold credentials and viewers can read commands.
const httpRequestScript = `import json, os, urllib.error, urllib.request
p = json.loads(os.environ["REQUEST"])
data, headers = p.get("data"), p.get("headers", {})
if data is not None and not isinstance(data, str):
  data, headers = json.dumps(data), {"Content-Type": "application/json", **headers}
request = urllib.request.Request(p["url"], data and data.encode(), headers, method=p.get("method", "GET").upper())
try: response = urllib.request.urlopen(request, timeout=p.get("timeout", 30))
except urllib.error.HTTPError as error: response = error
print(json.dumps({"status_code": response.status, "headers": dict(response.headers),
  "content": response.read().decode(errors="replace"), "url": response.url}))`;

const shellCommand = taskType({
  payload: Type.Object({ command: Text, timeout: Type.Optional(Seconds) }, closed),
  spec: ({ command, timeout }) => ({
    command: ['sh', '-c', command],
    ...(timeout !== undefined && { timeout_ms: Math.ceil(timeout * 1000) }),
  }),
  result: ({ command, exitCode, stdout, stderr }) => ({
    return_code: exitCode,
    stdout,
    stderr,
    command: command.at(-1),
  }),
});

const types: Readonly<Record<string, TaskType>> = {
  echo: taskType({
    payload: Type.Record(Type.String(), Type.Unknown()),
    spec: (payload) => ({ command: ['printf', '%s\\n', JSON.stringify(payload)] }),
    result: ({ stdout }) => ({ echo: parsedOrText(stdout) }),
  }),
  sleep: taskType({
    payload: Type.Object({ duration: Type.Optional(Seconds) }, closed),
    spec: ({ duration = 1 }) => ({ command: ['sleep', duration.toFixed(3)] }),
    result: ({ command }) => ({ slept_for: Number(command.at(-1)) }),
  }),
  system_info: taskType({
    payload: Type.Object({}, closed),
    usesPython: true,
    spec: () => ({ command: python(systemInfoScript) }),
    result: ({ stdout }) => parsedOrText(stdout),
  }),
  python_eval: taskType({
    payload: Type.Object({ expression: Text, environment: TaskSpec.properties.env }, closed),
    usesPython: true,
    spec: ({ expression, environment }) => ({
      command: python(evaluateScript, expression),
      ...(environment && { env: environment }),
    }),
    result: ({ stdout, command }) => ({ result: parsedOrText(stdout), expression: command.at(-1) }),
  }),
  http_request: taskType({
    payload: Type.Object(
      {
        url: Type.String({ pattern: '^https?://' }),
        ...optional({
          method: Text,
          headers: Type.Record(Type.String(), Type.String()),
          data: Type.Unknown(),
          timeout: Seconds,
        }),
      },
      closed,
    ),
    usesPython: true,
    spec: (payload) => ({
      command: python(httpRequestScript),
      env: { REQUEST: JSON.stringify(payload) },
      network: true,
    }),
    result: ({ stdout }) => parsedOrText(stdout),
  }),
  command: shellCommand,
  // Retire-Cluster's documentation calls this task type both `command` and `shell_command`.
  shell_command: shellCommand,
};

export const taskTypeNames = Object.keys(types);

/** The body of Retire-Cluster's `POST /api/v1/tasks`, and the `task` of its `task_assign` message. */
export const TaskRequest = Type.Object(
  {
    task_type: Type.String({ maxLength: 100 }),
    ...optional({
      task_id: Type.String({ minLength: 1, maxLength: 100, description: 'idempotency key' }),
      payload: Type.Record(Type.String(), Type.Unknown()),
      priority: TaskSpec.properties.priority,
      timeout: Seconds,
      metadata: Type.Record(Type.String(), Type.Unknown()),
      requirements: Type.Object(
        optional({
          min_cpu_cores: Amount,
          min_memory_gb: Amount,
          min_storage_gb: Amount,
          required_platform: Name,
          required_role: Name,
          required_tags: Type.Union([Type.Array(Type.String()), Type.Null()]),
          gpu_required: Type.Boolean(),
          internet_required: Type.Boolean(),
          timeout_seconds: Seconds,
          max_retries: TaskSpec.properties.max_retries,
        }),
        closed,
      ),
    }),
  },
  closed,
);
export type TaskRequest = Static<typeof TaskRequest>;

/** The automatic node tag that stands for a device role. Any other role is a tag with its own name. */
const roleTags = new Map([['compute', 'general_compute']]);

/** Returns the device role of a node with these tags. */
export function deviceRoleOf(tags: readonly string[]): string {
  return ['mobile', 'storage'].find((role) => tags.includes(role)) ?? 'compute';
}

/** Returns the schema of a task type's payload. Throws INVALID_ARGUMENT for an unknown type. */
export function payloadSchemaOf(name: string): TSchema {
  return requireType(name).payload;
}

/** Returns the spec for a request whose payload is valid. The task is named after its type. */
export function specOf(request: TaskRequest): TaskSpec {
  const { task_type: name, payload = {}, priority, metadata = {}, requirements = {} } = request;
  const { min_storage_gb: diskGb, gpu_required: needsGpu, max_retries: retries } = requirements;
  const type = requireType(name);
  const { env, timeout_ms: ownTimeoutMs, ...own } = type.spec(payload);
  const timeoutsMs = [requirements.timeout_seconds, request.timeout]
    .map((seconds) => seconds && Math.ceil(seconds * 1000))
    .concat(ownTimeoutMs)
    .filter((ms) => ms !== undefined);
  const hasMetadata = Object.keys(metadata).length > 0;
  return {
    name,
    timeout_ms: timeoutsMs.length > 0 ? Math.min(...timeoutsMs) : timeoutSecondsDefault * 1000,
    ...own,
    env: { ...env, ...(hasMetadata && { TASK_METADATA: JSON.stringify(metadata) }) },
    requirements: nodeRequirementsOf(requirements, type),
    resources: {
      ...(diskGb && { disk_bytes: Math.ceil(diskGb * 2 ** 30) }),
      ...(needsGpu && { gpus: 1 }),
    },
    ...(priority && { priority }),
    ...(requirements.internet_required && { network: true }),
    ...(retries !== undefined && { max_retries: retries }),
  };
}

/** The minimum CPUs and memory describe the device, so they select nodes and reserve nothing. */
function nodeRequirementsOf(
  requirements: NonNullable<TaskRequest['requirements']>,
  { usesPython }: TaskType,
): NonNullable<TaskSpec['requirements']> {
  const { min_cpu_cores: cpus, min_memory_gb: memoryGb, required_role: role } = requirements;
  const { required_platform: platform, required_tags: required } = requirements;
  const terms = [cpus ? `cpus>=${cpus}` : [], memoryGb ? `memory>=${memoryGb}g` : []].flat();
  const tags = [
    required ?? [],
    role ? (roleTags.get(role) ?? role) : [],
    usesPython ? 'script_execution' : [],
  ].flat();
  return {
    ...(terms.length > 0 && { node: terms.join(' ') }),
    ...(platform && { platform }),
    ...(tags.length > 0 && { tags }),
  };
}

/** Returns the `result_data` of a completed task. A task without a type counts as a shell command. */
export function resultDataOf(name: string | null, output: TaskOutput): unknown {
  return (typeNamed(name ?? '') ?? shellCommand).result(output);
}

function typeNamed(name: string): TaskType | undefined {
  return Object.hasOwn(types, name) ? types[name] : undefined;
}

function requireType(name: string): TaskType {
  const type = typeNamed(name);
  if (type) return type;
  throw new MusterError('INVALID_ARGUMENT', `unknown task type ${JSON.stringify(name)}`, {
    details: `the task types are: ${taskTypeNames.join(', ')}`,
    suggestion: 'to run your own handler, send its command in the field `command` instead',
  });
}

/** Truncated output is not valid JSON, and is returned as text. */
function parsedOrText(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return text;
  }
}
