/**
 * The guard on files that probably hold credentials. Every way of choosing a local file uses it.
 * `clients/python/muster/_scan.py` has the same patterns.
 */
import { readFileSync, realpathSync, statSync } from 'node:fs';
import { basename } from 'node:path';
import { withSlashes } from '../../lib/operating-system.ts';
import { fileError } from '../errors.ts';

const secretFile =
  /(^|\/)#?(\.env([-_](bak|backup|old)|\.(?!(.*\.)?(example|sample|template|dist|defaults)$)[^/]+)?|id_(rsa|dsa|ecdsa|ed25519)(_sk)?|\.(netrc|pypirc|pgpass|git-credentials)|\.aws\/credentials|\.kube\/config|\.docker\/config\.json|huggingface\/token|muster\/clusters\.json|\.gnupg\/.+|(credentials|kaggle|client_secret[^/]*)\.json|\.?secrets\.(ya?ml|toml|json)|kubeconfig(\.ya?ml)?|[^/]+\.(p12|pfx|kdbx|tfstate|kubeconfig))[~#]?$/;
/** Files that are secret only if their content matches `secretContent`. */
const possibleSecretFile =
  /(\.(pem|key|npmrc|env|envrc)([~#]|\.bak)?|(service[-_]?account|[-_]key)[^/]*\.json|(^|\/)\.ssh\/.+)$/;
const secretContent =
  /PRIVATE KEY-----|https?:\/\/([^\s/@]{12,}|[^\s/@:]+:[^\s/@$]+)@|authorization: |(_auth|token|secret|password|api_?key)\w*=[^\s$]/i;
const secretBytesMax = 64 << 10;
/** The other files that are searched for `privateKey`, if their size fits one. */
const possibleKeyFile = /((^|\/)\.?[^/.]+|\.(txt|json))$/;
/** A PEM header with the start of its key, also in a JSON string such as that of a service account. */
const privateKey = /PRIVATE KEY-----(\s|\\[rn])+(Proc-Type:|[A-Za-z0-9+/]{40})/;
/** An Ed25519 key has 119 bytes, and an RSA key of 8192 bits about 6,400. */
const keyBytes = { min: 100, max: 8 << 10 };

/** Whether the name of a file suggests that it holds credentials. */
export function hasSecretName(path: string): boolean {
  return secretFile.test(path) || possibleSecretFile.test(path);
}

/** @param paths The file's real path, and the names under which it would be sent. */
export function isLikelySecret(
  paths: readonly string[],
  local: string | Buffer,
  sizeBytes: number,
): boolean {
  if (sizeBytes === 0) return false;
  if (paths.some((path) => secretFile.test(path))) return true;
  // The address of a Git remote can contain a token.
  if (!paths.some((path) => possibleSecretFile.test(path) || path.endsWith('.git/config')))
    return paths.some((path) => possibleKeyFile.test(path)) && hasPrivateKey(local, sizeBytes);
  if (sizeBytes > secretBytesMax) return false;
  try {
    return secretContent.test(readFileSync(local, 'latin1'));
  } catch (error) {
    throw fileError(error, local);
  }
}

function hasPrivateKey(local: string | Buffer, sizeBytes: number): boolean {
  if (sizeBytes < keyBytes.min || sizeBytes > keyBytes.max) return false;
  try {
    return privateKey.test(readFileSync(local, 'latin1'));
  } catch {
    // The step that sends the file reports that it is unreadable.
    return false;
  }
}

/**
 * Whether one file may leave the machine only with consent. A link is judged by its target too.
 * @param isTyped The user has asked for this path with `--input`. That is consent, unless its name hides what
 *   it leads to.
 */
export function needsConsent(local: string, isTyped: boolean): boolean {
  let real: string;
  try {
    real = withSlashes(realpathSync.native(local));
  } catch {
    // The step that reads the file reports that it is missing.
    return false;
  }
  if (isTyped && (hasSecretName(withSlashes(local)) || basename(real) === basename(local)))
    return false;
  const stats = statSync(real, { throwIfNoEntry: false });
  return stats?.isFile() === true && isLikelySecret([withSlashes(local), real], real, stats.size);
}
