import { createHash, X509Certificate } from 'node:crypto';
import type { Clock } from '../../../lib/ports/clock.ts';
import {
  readAuthorityFiles,
  removeAuthorityFiles,
  writeAuthorityFiles,
} from '../../../lib/system/private-files.ts';
import type { ClusterRecord } from '../../identity/model/node-record.ts';
import type { AuthorityFiles, AuthorityKeys, SigningAuthority } from '../../identity/ports.ts';
import { createAuthority, openAuthority } from './authority.ts';

/** Enough of a fingerprint to tell the files of a few CAs apart. */
const nameLength = 16;

/** The CAs below MUSTER_HOME, as files. */
export class KeptAuthorities {
  readonly #home: string;
  readonly #clock: Clock;
  readonly #networkDomain: () => string | null;

  /** @param networkDomain what the network around calls itself */
  constructor(home: string, clock: Clock, networkDomain: () => string | null) {
    this.#home = home;
    this.#clock = clock;
    this.#networkDomain = networkDomain;
  }

  /** That of a new cluster. A start that was cut short may have left one. */
  async first(clusterName: string, domain: string): Promise<SigningAuthority> {
    const [existing] = await readAuthorityFiles(this.#home);
    return existing ? this.#open(existing, domain) : this.#create(clusterName, domain, 'ca');
  }

  /** The one that the cluster's record names, and the keys of all; null when its files are not there. */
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
      keepOnly: (fingerprint) => this.#keepOnly(fingerprint),
    };
    return { signing: this.#open(files, domain), keys };
  }

  #open(files: AuthorityFiles, domain: string): SigningAuthority {
    return openAuthority({ ...files, domain, wallNow: () => this.#clock.wallNow() });
  }

  /** @param name of its files; null: made of its fingerprint */
  async #create(clusterName: string, domain: string, name: string | null) {
    const networkDomain = this.#networkDomain();
    const wallNow = this.#clock.wallNow();
    const files = await createAuthority({ clusterName, domain, networkDomain, wallNow });
    const ownName = `ca-${fingerprintOf(files.certificatePem).slice(0, nameLength)}`;
    await writeAuthorityFiles(this.#home, { name: name ?? ownName, ...files });
    return this.#open(files, domain);
  }

  async #keepOnly(fingerprint: string): Promise<void> {
    for (const { name, certificatePem } of await readAuthorityFiles(this.#home)) {
      if (fingerprintOf(certificatePem) === fingerprint) continue;
      await removeAuthorityFiles(this.#home, name);
    }
  }
}

/** Empty for what is no certificate. */
function fingerprintOf(certificatePem: string): string {
  try {
    return createHash('sha256').update(new X509Certificate(certificatePem).raw).digest('hex');
  } catch {
    return '';
  }
}
