/** The parts of a task spec that an assistant can set. */
import { createHash } from 'node:crypto';
import { Readable } from 'node:stream';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { FileRef, TaskSpec } from '../../../domain/tasks/spec.ts';
import { type Static, Type } from '../../../lib/schema.ts';
import { requireScope } from '../../../platform/http/api/caller.ts';
import { closed } from '../../../platform/http/api/endpoint.ts';
import type { ToolContext } from './tool.ts';

const spec = TaskSpec.properties;

const InputFile = Type.Object(
  {
    path: FileRef.properties.path,
    text: Type.String(),
    executable: Type.Optional(Type.Boolean()),
  },
  closed,
);

/** The fields that tasks and services share. */
export const workloadFields = {
  command: spec.command,
  image: spec.image,
  packages: spec.packages,
  env: spec.env,
  resources: spec.resources,
  requirements: spec.requirements,
  isolation: spec.isolation,
  network: spec.network,
  host_network: spec.host_network,
  allow_untrusted: spec.allow_untrusted,
  input_files: Type.Optional(
    Type.Array(InputFile, {
      maxItems: 100,
      description: 'text files to create in the working directory',
    }),
  ),
};

/** The fields of work that runs to completion. */
export const jobFields = {
  ...workloadFields,
  name: spec.name,
  outputs: spec.outputs,
  timeout_ms: spec.timeout_ms,
  max_retries: spec.max_retries,
};

export const idempotencyKeyField = Type.Optional(
  Type.String({
    minLength: 1,
    maxLength: taskLimits.idempotencyKeyLengthMax,
    pattern: '^[!-~]+$',
    description: 'Repeating a call with the same key and arguments does not run the work again',
  }),
);

type SpecArguments = TaskSpec & { readonly input_files?: readonly Static<typeof InputFile>[] };

/** Stores the input files, and returns a spec that refers to them. */
export async function specOf(
  { operations, caller }: ToolContext,
  { input_files: files = [], ...fields }: SpecArguments,
): Promise<TaskSpec> {
  if (files.length === 0) return fields;
  requireScope(caller, 'files');
  const inputs: FileRef[] = [];
  for (const { path, text, executable } of files) {
    const bytes = Buffer.from(text);
    const sha256 = createHash('sha256').update(bytes).digest('hex');
    await operations.files.storeBlob(caller, sha256, Readable.from([bytes]));
    inputs.push({ path, sha256, size_bytes: bytes.length, mode: executable ? 0o755 : 0o644 });
  }
  return { ...fields, inputs };
}
