/** Remembers what `muster pull` has fetched, until the next deployment of a service applies it. */

import { Collection, type Step } from '../../../platform/store/controller/collection.ts';
import type { ServiceRecord } from '../model/service.ts';

interface Pull {
  /** The name as the user has written it. */
  readonly name: string;
  /** The name with its digest. */
  readonly image: string;
  /** The services that have chosen an image since. The pull must not take them back to an older one. */
  readonly settled: readonly string[];
}

/** An owner's older pulls, and the oldest names in `settled`, are forgotten. */
const keptMax = 256;

/** `nginx` and `nginx:latest` are one tag. */
const isSameTag = (a: string, b = '') => a.replace(/:latest$/, '') === b.replace(/:latest$/, '');

export class PulledImages {
  /** By owner, oldest first. */
  readonly records = new Collection<readonly Pull[]>('pulled_images');

  /** The image with its digest that the next deployment of the service must use, if any. */
  pendingFor(owner: string, service: string, name: string): string | undefined {
    const pull = this.records.get(owner)?.find((one) => isSameTag(one.name, name));
    return pull?.settled.includes(service) ? undefined : pull?.image;
  }

  stepToAdd(owner: string, name: string, image: string): Step {
    const others = (this.records.get(owner) ?? []).filter((one) => !isSameTag(one.name, name));
    return this.records.put(owner, [...others, { name, image, settled: [] }].slice(-keptMax));
  }

  /** @param saved Services that are about to be stored. A restart or a stop leaves a pull pending. */
  stepsToSettle(
    saved: readonly ServiceRecord[],
    storedOf: (name: string) => ServiceRecord | undefined,
  ): readonly Step[] {
    const settling = saved.filter(({ owner, name, spec, image }) => {
      const pending = this.pendingFor(owner, name, spec.image ?? '');
      return pending !== undefined && (image === pending || image !== storedOf(name)?.image);
    });
    return [...Map.groupBy(settling, ({ owner }) => owner)].map(([owner, services]) => {
      const pulls = (this.records.get(owner) ?? []).map((pull) => {
        const names = services.flatMap(({ name, spec }) =>
          isSameTag(pull.name, spec.image) ? name : [],
        );
        return { ...pull, settled: [...pull.settled, ...names].slice(-keptMax) };
      });
      return this.records.put(owner, pulls);
    });
  }
}
