/** Identifies the program and the inputs of a replica, so that a node gives it only the files that fit. */
import { createHash } from 'node:crypto';
import type { InputVersion } from '../../domain/tasks/replica-files.ts';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { canonicalJson } from '../../lib/canonical-json.ts';

const digestOf = (value: unknown) =>
  createHash('sha256').update(canonicalJson(value)).digest('hex').slice(0, 16);

/** Stored files are named by this value, so it must stay the same in later releases. */
export function replicaVersionOf(spec: TaskSpec): string {
  // The other fields, such as the node, can differ between the replicas of one version.
  const { command, entrypoint, image, env = {}, setup, packages, volumes } = spec;
  const { inputs, input_directories, sync } = spec;
  const program = { command, entrypoint, image, env, setup, packages, volumes };
  return digestOf({ ...program, inputs, input_directories, sync });
}

/** A directory that travels in archives is one input. */
export function inputVersionsOf(spec: TaskSpec): InputVersion[] {
  const { sync, input_directories: directories = [], inputs = [] } = spec;
  const entryOf = (path: string, content: unknown) => ({ path, version: digestOf(content) });
  return [
    ...(sync ? [entryOf('', sync.archives)] : []),
    ...directories.map(({ path, archives }) => entryOf(path, archives)),
    ...inputs.map(({ path, sha256, link }) => entryOf(path, link ?? sha256)),
  ];
}
