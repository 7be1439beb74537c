/** Handler for `muster receipt verify`. It needs no cluster. */
import { createHash, createPublicKey, type KeyObject, verify } from 'node:crypto';
import { dirname, join, normalize } from 'node:path';
import {
  type Envelope,
  payloadType,
  signedBytes,
} from '../../core/tasks/receipts/model/envelope.ts';
import { predicateType, statementType } from '../../core/tasks/receipts/model/statement.ts';
import { nodeIdOfKey, opaqueNodeUri } from '../../domain/nodes/node-id.ts';
import { stdoutName } from '../../domain/tasks/outcome.ts';
import { MusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import type { Cli } from '../cli.ts';
import { readTextArgument } from '../prompt.ts';
import { viewOf } from '../render/column.ts';
import { isFile } from '../tasks/implied-inputs.ts';
import { exportedNames, sha256OfFile } from './files.ts';

interface Claims {
  readonly builderId: string;
  readonly invocationId: string;
  /** The output files and the standard output. */
  readonly subjects: readonly { readonly name: string; readonly sha256: string }[];
}

interface FileCheck {
  readonly path: string;
  readonly result: 'ok' | 'changed' | 'missing' | 'not in the receipt';
}

const checkView = viewOf<FileCheck>('path', {
  path: {},
  result: { tone: ({ result }) => (result === 'ok' ? 'ok' : 'danger') },
});

/** Exits with 0 only if the signature is valid and every file matches. */
export async function verifyReceipt(
  cli: Cli,
  [receipt = '', ...paths]: readonly string[],
  options: { readonly key?: string },
): Promise<number> {
  const envelopePath = isFile(receipt) ? receipt : join(receipt, exportedNames.envelope);
  if (!isFile(envelopePath)) {
    throw new MusterError('INVALID_ARGUMENT', 'no exported receipt was found', {
      details: `${receipt} is neither a file nor a directory that contains ${exportedNames.envelope}`,
      suggestion: 'export the receipt first: muster receipt export TASK --into DIRECTORY',
    });
  }
  const { payload, signatures, claims } = await readEnvelope(envelopePath);
  const key = await readKey(options.key ?? join(dirname(envelopePath), exportedNames.publicKey));
  const rawKey = Buffer.from(key.export({ format: 'jwk' }).x ?? '', 'base64url');
  const nodeId = nodeIdOfKey((data) => createHash('sha256').update(data).digest(), rawKey);
  const isSigned = signatures.some((signature) =>
    verify(null, signedBytes(payload), key, signature),
  );
  if (!isSigned || claims.builderId !== opaqueNodeUri(nodeId)) {
    await cli.err.write('muster: the receipt was changed, or it was not signed with this key\n');
    return 1;
  }
  const files = await checkFiles(claims, paths);
  const isValid = files.every(({ result }) => result === 'ok');
  if (cli.format === 'json')
    await cli.writeJson({
      is_valid: isValid,
      node_id: nodeId,
      attempt: claims.invocationId,
      files,
    });
  else if (!cli.quiet) {
    const signed = `the signature is valid: node ${nodeId} ran ${printable(claims.invocationId)}\n`;
    if (cli.format === 'table') await cli.out.write(signed);
    if (files.length > 0) await cli.showList(checkView, files, '');
  }
  return isValid ? 0 : 1;
}

/** Without paths, checks every output under its own name. A given file may have been renamed. */
async function checkFiles({ subjects }: Claims, paths: readonly string[]): Promise<FileCheck[]> {
  const names = subjects.map(({ name }) => name).filter((name) => name !== stdoutName);
  // Any file that was truncated to zero bytes would match an empty output, so that needs the same name.
  const emptySha256 = createHash('sha256').digest('hex');
  const contents = subjects.filter(({ sha256 }) => sha256 !== emptySha256);
  const checks: FileCheck[] = [];
  for (const path of paths.length > 0 ? paths : names) {
    if (paths.length === 0 && !isFile(path)) {
      checks.push({ path, result: 'missing' });
      continue;
    }
    const sha256 = await sha256OfFile(path);
    const named = subjects.find(({ name }) => name === normalize(path));
    const isListed = (named ? [named] : contents).some((subject) => subject.sha256 === sha256);
    checks.push({ path, result: isListed ? 'ok' : named ? 'changed' : 'not in the receipt' });
  }
  return checks;
}

/** The parts of a statement that are verified. */
interface Statement {
  readonly _type: string;
  readonly predicateType: string;
  readonly subject: readonly { name: unknown; digest: { sha256: unknown } }[];
  readonly predicate: {
    runDetails: {
      byproducts?: Statement['subject'];
      builder: { id: unknown };
      metadata: { invocationId: unknown };
    };
  };
}

async function readEnvelope(path: string) {
  const text = await readTextArgument(path);
  try {
    // A file of another shape causes a TypeError below.
    const parsed = JSON.parse(text) as Envelope & { readonly dsseEnvelope?: Envelope };
    const envelope = parsed.dsseEnvelope ?? parsed;
    const payload = Buffer.from(envelope.payload, 'base64');
    // A payload of another shape also causes a TypeError.
    const statement = JSON.parse(String(payload)) as Statement;
    const types = [envelope.payloadType, statement['_type'], statement.predicateType];
    if (types.join() !== [payloadType, statementType, predicateType].join()) throw new TypeError();
    const { builder, metadata, byproducts = [] } = statement.predicate.runDetails;
    const claims: Claims = {
      builderId: String(builder.id),
      invocationId: String(metadata.invocationId),
      subjects: [...statement.subject, ...byproducts].map(({ name, digest }) => ({
        name: String(name),
        sha256: String(digest.sha256),
      })),
    };
    return {
      payload,
      claims,
      signatures: envelope.signatures.map(({ sig }) => Buffer.from(sig, 'base64')),
    };
  } catch (error) {
    throw new MusterError('INVALID_ARGUMENT', 'the file is not a receipt', {
      details: `${path} is not a DSSE envelope with SLSA provenance`,
      suggestion: 'pass a directory that muster receipt export has written',
      cause: error,
    });
  }
}

async function readKey(path: string): Promise<KeyObject> {
  const pem = await readTextArgument(path);
  try {
    const key = createPublicKey(pem);
    if (key.asymmetricKeyType === 'ed25519') return key;
  } catch {
    // A file without a key gets the same error as a key of another type.
  }
  throw new MusterError('INVALID_ARGUMENT', 'the file is not an Ed25519 public key in PEM format', {
    details: path,
  });
}
