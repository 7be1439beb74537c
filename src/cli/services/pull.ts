/** Handler for `muster pull`, which downloads images and changes no service. */
import { findWorkload, servicesOf } from '../../client/workloads.ts';
import { MusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import type { Cli } from '../cli.ts';
import { isInProject } from '../compose/compose-directory.ts';
import { deployedProject } from '../compose/current-project.ts';
import { areServiceKeys, localImages } from '../compose/local-source.ts';

interface Wanted {
  readonly image: string;
  readonly service?: string | undefined;
}

export async function pull(cli: Cli, names: readonly string[]): Promise<void> {
  const isLocal =
    isInProject(cli) && (names.length === 0 || cli.isCompose || areServiceKeys(names, cli.env));
  if (!isLocal && names.length === 0)
    throw new MusterError('INVALID_ARGUMENT', 'expected the name of an image, service or project', {
      suggestion: 'to see which services have an update, run: muster services outdated',
    });
  const wanted = isLocal
    ? await ofProject(cli, names)
    : (await Promise.all(names.map((name) => ofName(cli, name)))).flat();
  const images: string[] = [];
  for (const request of wanted) {
    const { image } = await cli.request('POST /services/pull', request);
    if (image === null)
      await cli.note(
        printable(`the controller cannot look up ${request.image}; to run it, deploy with --pull`),
      );
    images.push(image ?? request.image);
  }
  if (cli.format === 'json') return await cli.writeJson({ images });
  for (const image of new Set(images)) await cli.out.write(`${printable(image)}\n`);
  if (wanted.length === 0) await cli.note('no service has an image from a registry');
  else if (wanted.some(({ service }) => service))
    await cli.note(
      `no service has changed; to update, run: muster ${isLocal ? 'deploy' : 'services update NAME --pull'}`,
    );
}

/** Reads the images from the files, which may have been edited since the last deployment. */
async function ofProject(cli: Cli, keys: readonly string[]): Promise<readonly Wanted[]> {
  const { services = [] } = (await deployedProject(cli)) ?? {};
  return localImages(keys, cli.env).map(({ key, image }) => ({
    image,
    service: services.find((one) => one.key === key)?.service.name,
  }));
}

async function ofName(cli: Cli, name: string): Promise<readonly Wanted[]> {
  const services = cli.isDocker
    ? []
    : servicesOf(await findWorkload(await cli.client(), name, 'active'));
  if (services.length === 0) return [{ image: name }];
  const wanted: Wanted[] = [];
  for (const { name: service } of services) {
    const { spec, image } = await cli.request('GET /services/:id', { id: service });
    // A summary hides the image. The controller then reports the missing permission.
    if (spec === undefined) wanted.push({ image: name, service });
    else if (image && !image.startsWith('.') && !spec.build) wanted.push({ image, service });
  }
  return wanted;
}
