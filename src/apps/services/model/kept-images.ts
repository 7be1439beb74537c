/** The images that nodes keep for a service, although no replica may be using them. */

import { inputOfImage, type TaskSpec } from '../../../domain/tasks/spec.ts';
import type { ServiceRecord } from './service.ts';

export interface KeptImage {
  readonly name: string;
  readonly account: string;
  /** The SHA-256 of the image's archive, if it is an input file. */
  readonly archive?: string;
}

/** The input file that contains the image or its build context, if any. */
export function imageArchiveOf({ image, inputs }: TaskSpec) {
  return image === undefined
    ? undefined
    : inputs?.findLast(({ path }) => path === inputOfImage(image));
}

/** The current image and the one before it, so that a start or a rollback needs no registry. */
export function keptImagesOf(service: ServiceRecord, account: string): KeptImage[] {
  const images = [service, ...service.earlier].flatMap(({ spec, image }) => {
    const name = image ?? spec.image;
    const archive = imageArchiveOf(spec)?.sha256;
    return name === undefined ? [] : { name, account, ...(archive && { archive }) };
  });
  const [current] = images;
  const previous = images.find(
    (one) => one.name !== current?.name || one.archive !== current.archive,
  );
  return [current, previous].filter((image) => image !== undefined);
}
