/**
 * The guard on files that probably hold credentials. Every way of choosing a local file uses it.
 * `clients/python/muster/_scan.py` has the same patterns.
 */
import { readFileSync, realpathSync, statSync } from 'node:fs';
import { basename } from 'node:path';
import { withSlashes } from '../../lib/operating-system.ts';
import { fileError } from '../errors.ts';

const secretFile =
  /(^|\/)(\.env(\.(?!(.*\.)?(example|sample|template|dist|defaults)$)[^/]+)?|id_(rsa|dsa|ecdsa|ed25519)(_sk)?|\.(netrc|pypirc|pgpass|git-credentials)|\.aws\/credentials|\.kube\/config|\.docker\/config\.json|huggingface\/token|muster\/clusters\.json|\.gnupg\/.+|(credentials|kaggle|client_secret[^/]*)\.json|[^/]+\.(p12|pfx|kdbx|tfstate))$/;
/** Files that are secret only if their content matches `secretContent`. */
const possibleSecretFile =
  /(\.(pem|key|npmrc|env|envrc)|(service[-_]?account|[-_]key)[^/]*\.json|(^|\/)\.ssh\/.+)$/;
const secretContent =
  /PRIVATE KEY-----|https?:\/\/([^\s/@]{12,}|[^\s/@:]+:[^\s/@$]+)@|authorization: |(_auth|token|secret|password|api_?key)\w*=[^\s$]/i;
const secretBytesMax = 64 << 10;

/** Whether the name of a file suggests that it holds credentials. */
export function hasSecretName(path: string): boolean {
  return secretFile.test(path) || possibleSecretFile.test(path);
}

/** @param path The file's real path, or a name under which it would be sent. */
export function isLikelySecret(path: string, local: string | Buffer, sizeBytes: number): boolean {
  if (sizeBytes === 0) return false;
  if (secretFile.test(path)) return true;
  // The address of a Git remote can contain a token.
  const isPossible = possibleSecretFile.test(path) || path.endsWith('.git/config');
  if (sizeBytes > secretBytesMax || !isPossible) return false;
  try {
    return secretContent.test(readFileSync(local, 'latin1'));
  } catch (error) {
    throw fileError(error, local);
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
  return [withSlashes(local), real].filter(hasSecretName).some((name) => {
    const stats = statSync(real);
    return stats.isFile() && isLikelySecret(name, real, stats.size);
  });
}
