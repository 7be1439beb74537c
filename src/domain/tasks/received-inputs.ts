/** The outputs of other tasks, in the form in which an attempt receives them. */

import { canonicalJson } from '../../lib/canonical-json.ts';
import { optional, type Static, Type } from '../../lib/schema.ts';
import { packedContent, TreeMetadata, withoutTime } from './file-tree.ts';
import { withoutPackageInputs } from './packages.ts';
import { FileRef, InputDirectory, type TaskSpec, TreeEntry } from './spec.ts';

/** An input directory, or the archived outputs of a task. `source` selects a part of the archive. */
const PackedInput = Type.Object({
  ...InputDirectory.properties,
  ...optional({
    source: FileRef.properties.path,
    packed_times: TreeMetadata.properties.packed_times,
  }),
});
export type PackedInput = Static<typeof PackedInput>;

export const ReceivedInput = Type.Union([TreeEntry, PackedInput]);
export type ReceivedInput = TreeEntry | PackedInput;

export const isPacked = (input: ReceivedInput): input is PackedInput => 'archives' in input;

/**
 * Returns the spec with the inputs of the working directory, including the received files. Receipts sign the
 * original spec.
 */
export function specWithReceived({
  spec,
  received = [],
}: {
  readonly spec: TaskSpec;
  readonly received?: readonly ReceivedInput[];
}): TaskSpec {
  const own = withoutPackageInputs(spec);
  if (received.length === 0) return own;
  const { inputs = [], input_directories: directories = [] } = own;
  return {
    ...own,
    inputs: [...inputs, ...received.filter((input): input is TreeEntry => !isPacked(input))],
    input_directories: [...directories, ...received.filter(isPacked)],
  };
}

/** Returns the text whose hash identifies the paths and content of the files, whichever tasks wrote them. */
export function receivedIdentity(received: readonly ReceivedInput[]): string {
  return canonicalJson(
    received.map((input) => (isPacked(input) ? packedContent(input) : withoutTime(input))),
  );
}
