/** Obtains the certificates of services in advance, so that the gateway has them without a controller. */
import { toMusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Log } from '../../../lib/ports/log.ts';
import type { ServiceCertificate } from '../ports.ts';

/** Interval at which each stored certificate is checked for renewal. */
const checkMs = 3600_000;

interface PrefetchDeps {
  readonly clock: Clock;
  readonly log: Log;
  /** The services that need a certificate. */
  services(): readonly string[];
  /** Whether the controller is reachable. */
  isConnected(): boolean;
  /** Returns the stored certificate, or requests and stores a new one. */
  obtain(service: string): Promise<ServiceCertificate>;
}

/** Requests one certificate at a time, so that a new node does not flood the controller. */
export class CertificatePrefetch {
  readonly #deps: PrefetchDeps;
  readonly #checkedAtMs = new Map<string, number>();
  readonly #pending = new Map<string, Promise<ServiceCertificate>>();
  #isRunning = false;

  constructor(deps: PrefetchDeps) {
    this.#deps = deps;
  }

  /** Returns a service's certificate. Concurrent callers share one request. */
  get(service: string): Promise<ServiceCertificate> {
    const pending =
      this.#pending.get(service) ??
      this.#deps.obtain(service).finally(() => this.#pending.delete(service));
    this.#pending.set(service, pending);
    return pending;
  }

  /** Makes the next `run` check all certificates. */
  invalidate(): void {
    this.#checkedAtMs.clear();
  }

  /** Checks the certificates that are due. Never rejects. */
  async run(): Promise<void> {
    if (this.#isRunning) return;
    this.#isRunning = true;
    const { clock, log, services, isConnected } = this.#deps;
    for (const [service, atMs] of this.#checkedAtMs)
      if (clock.now() - atMs >= checkMs) this.#checkedAtMs.delete(service);
    while (isConnected()) {
      const service = services().find((name) => !this.#checkedAtMs.has(name));
      if (service === undefined) break;
      this.#checkedAtMs.set(service, clock.now());
      await this.get(service).catch((error: unknown) => {
        log.debug('failed to prefetch service certificate', {
          service,
          problem: toMusterError(error).message,
        });
      });
    }
    this.#isRunning = false;
  }
}
