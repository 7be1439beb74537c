/** Identifies the program and the inputs of a replica, so that a node gives it only the files that fit. */
import type { InputVersion } from '../../../domain/tasks/replica-files.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { type Sha256, toHex } from '../../../lib/bytes.ts';
import { canonicalJson } from '../../../lib/canonical-json.ts';

const digestOf = (value: unknown, sha256: Sha256) =>
  toHex(sha256(new TextEncoder().encode(canonicalJson(value)))).slice(0, 16);

/** Stored files are named by this value, so it must stay the same in later releases. */
export function replicaVersionOf(spec: TaskSpec, sha256: Sha256): string {
  // The other fields, such as the node, can differ between the replicas of one version.
  const { command, entrypoint, image, env = {}, setup, packages, volumes } = spec;
  const { inputs, input_directories, sync } = spec;
  const program = { command, entrypoint, image, env, setup, packages, volumes };
  return digestOf({ ...program, inputs, input_directories, sync }, sha256);
}

/** A directory that travels in archives is one input. */
export function inputVersionsOf(spec: TaskSpec, sha256: Sha256): InputVersion[] {
  const { sync, input_directories: directories = [], inputs = [] } = spec;
  const entryOf = (path: string, content: unknown) => ({
    path,
    version: digestOf(content, sha256),
  });
  return [
    ...(sync ? [entryOf('', sync.archives)] : []),
    ...directories.map(({ path, archives }) => entryOf(path, archives)),
    ...inputs.map((it) => entryOf(it.path, it.link ?? it.sha256)),
  ];
}
