/** The rules for reusing the result of an earlier task. */
import { parseImageName } from '../../../../domain/runtimes/image-reference.ts';
import { withoutTimes } from '../../../../domain/tasks/file-tree.ts';
import { inputOfImage, type TaskSpec } from '../../../../domain/tasks/spec.ts';
import { privilegedReasons } from '../../../../execution/runtimes/engine/model/privileges.ts';
import { canonicalJson } from '../../../../lib/canonical-json.ts';

/** The fields that give a task an input that Muster cannot compare, or a side effect. */
const unrepeatable = {
  network: 'the network',
  host_network: 'the network',
  ports: 'ports',
  links: 'links',
  project_network: 'a project network',
  mounts: 'mounts',
  volumes: 'volumes',
  secrets: 'secrets',
  caches: 'caches',
  checkpoint: 'a checkpoint',
  memory_inputs: 'remote memory',
  memory_outputs: 'remote memory',
  terminal: 'a terminal',
  build: 'an image build',
} as const satisfies Partial<Record<keyof TaskSpec, string>>;

/** Returns why the result of this task cannot be reused, or undefined if it can. */
export function reuseObstacle(spec: TaskSpec): string | undefined {
  const fields: Readonly<Record<string, unknown>> = spec;
  const [, used = privilegedReasons(spec).length > 0 ? 'privileged settings' : undefined] =
    Object.entries(unrepeatable).find(([field]) => fields[field]) ?? [];
  if (used !== undefined)
    return `a task that uses ${used} can have a different result each time; remove that setting, or do not use --reuse`;
  if (spec.stdin === 'stream')
    return 'streamed stdin cannot be compared; pass the data with --input, or use --no-stdin';
  const { image } = spec;
  if (image !== undefined && inputOfImage(image) === null && !parseImageName(image)?.digest)
    return `the tag of ${image} can move to another image; use NAME@sha256:DIGEST or an image file`;
  return undefined;
}

/** The fields that cannot change a successful result. Any other field, also a future one, is compared. */
const ignored: ReadonlySet<string> = new Set<keyof TaskSpec>([
  ...(['name', 'driver', 'notify', 'priority', 'placement', 'after', 'start_at'] as const),
  ...([
    'timeout_ms',
    'grace_ms',
    'stop_before',
    'container_id',
    'max_retries',
    'retry_on',
    'retry_delay_ms',
  ] as const),
  ...(['on_disconnect', 'replace_after_ms', 'queue_if_unsatisfiable', 'receipt', 'reuse'] as const),
  ...(['preemptible', 'private', 'fresh_sandbox', 'notify_on'] as const),
]);

/**
 * Returns a cache key. A task may reuse the result of another task only if their keys are equal.
 * @param receivedSha256 Replaces `task_inputs`, whose ids differ in each run of a pipeline.
 */
export function reuseIdentity(
  account: string,
  submitted: TaskSpec,
  receivedSha256?: string,
): string {
  // A directory without a time only lets the command write into it, and may be the result of an earlier run.
  const given = submitted.inputs?.filter((it) => !it.directory || it.modified_at_ms !== undefined);
  const { inputs: _inputs, ...others } = submitted;
  const spec = withoutTimes(given?.length ? { ...others, inputs: given } : others);
  const compared = Object.entries(spec).filter(([field]) => !ignored.has(field));
  const inputs = spec.inputs?.toSorted((a, b) => (a.path < b.path ? -1 : 1));
  return canonicalJson([
    account,
    {
      ...Object.fromEntries(compared),
      inputs,
      ...(receivedSha256 && { task_inputs: receivedSha256 }),
    },
  ]);
}
