/** Loads, creates and deletes the CA files in the data directory. */
import { createHash, X509Certificate } from 'node:crypto';
import type { ClusterRecord } from '../../../../domain/nodes/node-record.ts';
import type { Clock } from '../../../../lib/ports/clock.ts';
import {
  readAuthorityFiles,
  removeAuthorityFiles,
  writeAuthorityFiles,
} from '../../identity/authority-files.ts';
import type { AuthorityFiles, AuthorityKeys, SigningAuthority } from '../../identity/ports.ts';
import { createAuthority, openAuthority } from './authority.ts';

/** Number of fingerprint characters in a file name, which is enough to distinguish a few CAs. */
const nameLength = 16;

/** The CAs stored as files under MUSTER_HOME. */
export class AuthorityStore {
  readonly #home: string;
  readonly #clock: Clock;
  readonly #networkDomain: () => string | null;

  /** @param networkDomain Returns the DNS domain of the local network. */
  constructor(home: string, clock: Clock, networkDomain: () => string | null) {
    this.#home = home;
    this.#clock = clock;
    this.#networkDomain = networkDomain;
  }

  /** Returns the CA for a new cluster, reusing one that an interrupted start left behind. */
  async first(clusterName: string, domain: string): Promise<SigningAuthority> {
    const [existing] = await readAuthorityFiles(this.#home);
    return existing ? this.#open(existing, domain) : this.#create(clusterName, domain, 'ca');
  }

  /** Returns the signing CA of a cluster and the key store. Null if the CA's files are missing. */
  async of({
    name: clusterName,
    domain,
    caFingerprint,
  }: ClusterRecord): Promise<{ signing: SigningAuthority; keys: AuthorityKeys } | null> {
    const all = await readAuthorityFiles(this.#home);
    const files = all.find(({ certificatePem }) => fingerprintOf(certificatePem) === caFingerprint);
    if (!files) return null;
    const keys: AuthorityKeys = {
      create: () => this.#create(clusterName, domain, null),
      destroyAllExcept: (fingerprint) => this.#destroyAllExcept(fingerprint),
    };
    return { signing: this.#open(files, domain), keys };
  }

  #open(files: AuthorityFiles, domain: string): SigningAuthority {
    return openAuthority({ ...files, domain, wallNow: () => this.#clock.wallNow() });
  }

  /** @param name Base name of the files, or null to derive it from the fingerprint. */
  async #create(clusterName: string, domain: string, name: string | null) {
    const networkDomain = this.#networkDomain();
    const wallNow = this.#clock.wallNow();
    const files = await createAuthority({ clusterName, domain, networkDomain, wallNow });
    const derivedName = `ca-${fingerprintOf(files.certificatePem).slice(0, nameLength)}`;
    await writeAuthorityFiles(this.#home, { name: name ?? derivedName, ...files });
    return this.#open(files, domain);
  }

  async #destroyAllExcept(fingerprint: string): Promise<void> {
    for (const { name, certificatePem } of await readAuthorityFiles(this.#home)) {
      if (fingerprintOf(certificatePem) === fingerprint) continue;
      await removeAuthorityFiles(this.#home, name);
    }
  }
}

/** Returns a certificate's fingerprint, or an empty string if the certificate is invalid. */
function fingerprintOf(certificatePem: string): string {
  try {
    return createHash('sha256').update(new X509Certificate(certificatePem).raw).digest('hex');
  } catch {
    return '';
  }
}
