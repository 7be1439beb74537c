/** Looks up the tags of the services' images, on request and on a schedule. */

import { nextRun } from '../../../core/tasks/schedules/model.ts';
import { registrySecretOf } from '../../../domain/tasks/registry-secret.ts';
import { inputOfImage } from '../../../domain/tasks/spec.ts';
import { compareNames } from '../../../lib/compare-names.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { forEachConcurrently } from '../../../lib/slots.ts';
import { isoTimeOrNull } from '../../../lib/wall-time.ts';
import type { Call } from '../../../platform/controller.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import type { Operations } from '../../../platform/http/api/endpoint.ts';
import { Collection, commitWith } from '../../../platform/store/controller/collection.ts';
import type { Store } from '../../../platform/store/ports.ts';
import type { ImageByDigest } from '../controller/operations-deps.ts';
import type { ServiceRecord } from '../model/service.ts';
import type { imageUpdates as endpoints, ImageUpdatesView } from './api.ts';

interface ImageUpdatesDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly services: { readonly all: readonly ServiceRecord[] };
  readonly imageByDigest: ImageByDigest;
  openSecret(name: string): string;
  mayManage(caller: AuthenticatedCaller, service: ServiceRecord): boolean;
  onError(this: void, error: unknown): void;
}

/** Times are wall-clock ms. */
interface Lookup {
  readonly image: string;
  /** The service's digest at the time, and the registry's. The latter is null if the lookup failed. */
  readonly digest: string | null;
  readonly latest: string | null;
  readonly at: number;
}

interface Schedule {
  readonly cron: string;
  readonly zone: string;
  readonly nextAt: number;
}

const scheduleKey = 'schedule';
const pollMs = 20_000;
const responseMsMax = 20_000;
const concurrentLookups = 4;

const digestOf = (pinned: string | null | undefined) => pinned?.replace(/.*@/, '') ?? null;

const hasTag = ({ spec: { image, build } }: ServiceRecord) =>
  image !== undefined && !build && !image.includes('@') && inputOfImage(image) === null;

export class ImageUpdates {
  readonly #deps: ImageUpdatesDeps;
  /** By service id. */
  readonly #lookups = new Collection<Lookup>('image-lookups');
  readonly #schedules = new Collection<Schedule>('image-check-schedule');
  /** The check that will look up each service, by id. This bounds the work of repeated requests. */
  readonly #pending = new Map<string, Promise<void>>();
  #cancelPoll = () => {};
  #isStopped = false;

  constructor(deps: ImageUpdatesDeps) {
    this.#deps = deps;
  }

  async start(): Promise<void> {
    await this.#lookups.load(this.#deps.store);
    await this.#schedules.load(this.#deps.store);
    this.#poll();
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelPoll();
  }

  readonly endpoints: Operations<typeof endpoints, Call> = {
    list: (_input, { caller }) => this.#view(caller),
    check: async (_input, { caller }) => {
      const timeout = Promise.withResolvers<void>();
      const cancel = this.#deps.clock.after(responseMsMax, timeout.resolve);
      await Promise.race([this.#check(this.#servicesOf(caller)), timeout.promise]).finally(cancel);
      return this.#view(caller);
    },
    schedule: async ({ cron, zone = 'UTC' }, { caller, commit }) => {
      const step =
        cron === null ? this.#schedules.delete(scheduleKey) : this.#nextRunStep({ cron, zone });
      await commit.commit(this.#deps.store, [], [step]);
      this.#poll();
      return this.#view(caller);
    },
  };

  #nextRunStep({ cron, zone }: Omit<Schedule, 'nextAt'>, { isBookkeeping = false } = {}) {
    const nextAt = nextRun({ cron, zone }, this.#deps.clock.wallNow());
    if (nextAt === null)
      throw new MusterError(
        'INVALID_ARGUMENT',
        `the cron expression ${cron} matches no future date`,
      );
    return this.#schedules.put(scheduleKey, { cron, zone, nextAt }, { isBookkeeping });
  }

  #poll(): void {
    const { clock, store, services, onError } = this.#deps;
    this.#cancelPoll();
    const schedule = this.#schedules.get(scheduleKey);
    if (schedule === undefined || this.#isStopped) return;
    const run = async () => {
      if (schedule.nextAt > clock.wallNow()) return;
      await commitWith().commit(store, [], [this.#nextRunStep(schedule, { isBookkeeping: true })]);
      await this.#check(services.all.filter(hasTag));
    };
    this.#cancelPoll = clock.after(
      pollMs,
      () =>
        void run()
          .catch(onError)
          .finally(() => this.#poll()),
    );
  }

  #servicesOf(caller: AuthenticatedCaller): ServiceRecord[] {
    return this.#deps.services.all.filter((it) => hasTag(it) && this.#deps.mayManage(caller, it));
  }

  async #check(services: readonly ServiceRecord[]): Promise<void> {
    const ids = services.map(({ id }) => id).filter((id) => !this.#pending.has(id));
    const running = services.flatMap(({ id }) => this.#pending.get(id) ?? []);
    const results = new Map<string, Promise<string | null>>();
    const work = forEachConcurrently(ids, concurrentLookups, async (id) => {
      await this.#lookUp(id, results).catch(this.#deps.onError);
      this.#pending.delete(id);
    });
    for (const id of ids) this.#pending.set(id, work);
    await Promise.all([work, ...running]);
  }

  /** @param results The lookups of this check, so that services with the same image share one. */
  async #lookUp(id: string, results: Map<string, Promise<string | null>>): Promise<void> {
    const { services, store, clock, imageByDigest } = this.#deps;
    const service = services.all.find((it) => it.id === id);
    const image = service?.spec.image;
    if (service === undefined || image === undefined || this.#isStopped) return;
    // A service is stopped when its grant for a secret is revoked.
    const secret = service.isStopped ? undefined : registrySecretOf(service.spec);
    const key = `${secret ?? ''} ${image}`;
    const request = async () => await imageByDigest(image, secret && this.#deps.openSecret(secret));
    if (!results.has(key))
      results.set(
        key,
        request().catch(() => null),
      );
    const latest = digestOf(await results.get(key));
    const lookup = { image, digest: digestOf(service.image), latest, at: clock.wallNow() };
    const live = new Set(services.all.map((it) => it.id));
    const obsolete = this.#lookups
      .all()
      .flatMap(([one]) => (live.has(one) ? [] : this.#lookups.delete(one)));
    await commitWith().commit(store, [], [...obsolete, this.#lookups.put(id, lookup)]);
  }

  #view(caller: AuthenticatedCaller): ImageUpdatesView {
    const schedule = this.#schedules.get(scheduleKey);
    const services = this.#servicesOf(caller).toSorted((a, b) => compareNames(a.name, b.name));
    return {
      images: services.map((it) =>
        imageView(it, this.#lookups.get(it.id), this.#pending.has(it.id)),
      ),
      schedule: schedule
        ? { cron: schedule.cron, zone: schedule.zone, next_at: isoTimeOrNull(schedule.nextAt) }
        : null,
    };
  }
}

function imageView(
  service: ServiceRecord,
  last: Lookup | undefined,
  isPending: boolean,
): ImageUpdatesView['images'][number] {
  const { image = '' } = service.spec;
  const digest = digestOf(service.image);
  // A digest that the service got after the lookup may be newer than its result.
  const lookup =
    last?.image === image && [last.digest, last.latest].includes(digest) ? last : undefined;
  const obstacles = [
    isPending && 'the check is still running',
    !lookup && 'not checked yet',
    !lookup?.latest && 'the registry is unreachable, lacks the tag or needs a login',
    !digest && 'the digest was not known at deployment; pull the image to pin it',
  ];
  const reason = obstacles.find((text) => text !== false) ?? null;
  const state = lookup?.latest === digest ? 'current' : 'outdated';
  return {
    service: service.name,
    project: service.project?.name ?? null,
    image,
    digest,
    reason,
    state: reason === null ? state : 'unknown',
    latest_digest: lookup?.latest ?? null,
    checked_at: isoTimeOrNull(lookup?.at ?? null),
  };
}
