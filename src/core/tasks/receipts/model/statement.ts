/**
 * The content of a receipt: an in-toto statement with SLSA provenance v1.
 *
 * A node sends only its signature, and the controller rebuilds the signed bytes from the task record.
 * Any change to the output of `statementText` therefore needs a new `facts.version`.
 */

import { opaqueNodeUri } from '../../../../domain/nodes/node-id.ts';
import { levelNumber } from '../../../../domain/runtimes/isolation.ts';
import { isRegularFile } from '../../../../domain/tasks/file-tree.ts';
import type { AttemptOutcome, ReceiptFacts } from '../../../../domain/tasks/outcome.ts';
import { stdoutName } from '../../../../domain/tasks/outcome.ts';
import type { TaskSpec } from '../../../../domain/tasks/spec.ts';
import { canonicalJson } from '../../../../lib/canonical-json.ts';
import { isoTime } from '../../../../lib/wall-time.ts';

export const statementType = 'https://in-toto.io/Statement/v1';
export const predicateType = 'https://slsa.dev/provenance/v1';

/** An attempt that has ended, as both its node and the controller know it. */
export interface SignedAttempt {
  readonly taskId: string;
  readonly attempt: number;
  readonly nodeId: string;
  /** The spec as it was assigned; see `assignedSpec`. */
  readonly spec: TaskSpec;
  readonly outcome: AttemptOutcome;
  readonly facts: ReceiptFacts;
}

/** Whether the node signs a receipt for each attempt of this task. */
export function wantsReceipt(spec: TaskSpec): boolean {
  if (spec.lifetime === 'service') return false;
  const { receipt, outputs = [], reuse = false, verify } = spec;
  return receipt ?? (outputs.length > 0 || reuse || verify !== undefined);
}

/**
 * Returns the bytes to sign, as text.
 * @param hmacSha256 Returns the HMAC of the text in hexadecimal.
 */
export function statementText(
  { taskId, attempt, nodeId, spec, outcome, facts }: SignedAttempt,
  hmacSha256: (key: string, text: string) => string,
): string {
  const { outputs = [], exit_code, signal, execution_ms, usage, isolation_level } = outcome;
  const stdout = descriptor(stdoutName, facts.stdout_sha256);
  // A verifier accepts a file that matches any subject, and an empty stdout matches any emptied file.
  const isStdoutSubject = facts.version === undefined;
  return canonicalJson({
    _type: statementType,
    subject: [...outputs.map(fileDescriptor), ...(isStdoutSubject ? [stdout] : [])],
    predicateType,
    predicate: {
      buildDefinition: {
        buildType: 'urn:muster:task:v1',
        externalParameters: {
          ...publicFields(spec),
          // The secret salt prevents a reader from guessing the values of environment variables.
          spec_hmac_sha256: hmacSha256(facts.salt, canonicalJson(spec)),
        },
        internalParameters: { isolation_level, shared_sandbox: outcome.shared_sandbox },
        resolvedDependencies: [
          ...(spec.inputs ?? []).filter(isRegularFile).map(fileDescriptor),
          ...(spec.sync?.archives ?? []).map(({ sha256 }, at) => descriptor(`sync:${at}`, sha256)),
          ...(spec.input_directories ?? []).flatMap(({ path, archives }) =>
            archives.map(({ sha256 }, at) => descriptor(`${path}:${at}`, sha256)),
          ),
          ...(facts.received_sha256 ? [descriptor('task_inputs', facts.received_sha256)] : []),
          ...(spec.files ?? []).map(({ target, sha256 }) => descriptor(target, sha256)),
          ...imageDescriptors(spec, outcome, facts),
          ...packageDescriptors(outcome),
        ],
      },
      runDetails: {
        byproducts: isStdoutSubject ? undefined : [stdout],
        builder: { id: opaqueNodeUri(nodeId) },
        metadata: {
          invocationId: `${taskId}/${attempt}`,
          startedOn: isoTime(facts.started_at),
          finishedOn: isoTime(facts.ended_at),
          muster_result: { exit_code, signal, execution_ms, usage },
        },
      },
    },
  });
}

/** The fields that a receipt shows. This is an allowlist, so that a future field cannot leak a secret. */
function publicFields(spec: TaskSpec) {
  const { command, entrypoint, image, workdir, outputs, resources, stdin, caches } = spec;
  const {
    network,
    host_network,
    mounts,
    links,
    env = {},
    secrets = {},
    volumes = [],
    setup,
    checkpoint,
    nodes,
  } = spec;
  return {
    command,
    entrypoint,
    image,
    workdir,
    outputs,
    resources,
    stdin,
    caches,
    // Include `checkpoint`, because a restored checkpoint can replace the inputs that the receipt
    // lists.
    network,
    host_network,
    mounts,
    links,
    packages: spec.packages,
    setup,
    checkpoint,
    nodes,
    env_names: Object.keys(env).toSorted(),
    secret_names: Object.keys(secrets).toSorted(),
    volume_names: Array.isArray(volumes)
      ? volumes.map(({ name }) => name)
      : Object.keys(volumes).toSorted(),
  };
}

function imageDescriptors({ image }: TaskSpec, outcome: AttemptOutcome, facts: ReceiptFacts) {
  if (image === undefined || facts.image_sha256 === undefined) return [];
  // Docker and Podman identify an image by their own image ID instead of its manifest.
  const kind = outcome.isolation_level === levelNumber('container') ? 'image-id' : 'manifest';
  return [{ ...descriptor(image, facts.image_sha256), annotations: { digest_of: kind } }];
}

function packageDescriptors({ packages }: AttemptOutcome) {
  if (packages === undefined) return [];
  const { sha256, count, versions } = packages;
  return [{ ...descriptor('packages', sha256), annotations: { count, versions } }];
}

const descriptor = (name: string, sha256: string) => ({ name, digest: { sha256 } });
const fileDescriptor = (file: { readonly path: string; readonly sha256: string }) =>
  descriptor(file.path, file.sha256);
