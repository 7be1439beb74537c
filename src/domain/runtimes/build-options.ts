/** The schema of `spec.build`, and the arguments with which a container engine builds the image. */
import { optional, type Static, Type } from '../../lib/schema.ts';

const text = (description: string, maxLength = 1024) =>
  Type.String({ maxLength, pattern: '^[^\\u0000]*$', description });
const assignments = (description: string) =>
  Type.Record(Type.String(), text('value', 16_384), { maxProperties: 128, description });

export const BuildOptions = Type.Object(
  {
    ...optional({
      dockerfile: text('path of the Dockerfile in the context; default: `Dockerfile`'),
      target: text('the stage to build'),
      args: assignments('build arguments'),
      labels: assignments('labels of the image'),
      network: Type.Enum(['host', 'none'], { description: 'network of `RUN` instructions' }),
      no_cache: Type.Boolean({ description: 'do not use cached layers' }),
      pull: Type.Boolean({ description: 'look for newer versions of base images' }),
    }),
  },
  {
    additionalProperties: false,
    description:
      'the input that `image` names is a build context (a tar archive), which the node builds with Docker or Podman; requires the admin role',
  },
);
export type BuildOptions = Static<typeof BuildOptions>;

/** The arguments of `docker build` for a context on standard input. No value can become an option. */
export function buildArguments(
  options: BuildOptions,
  tag: string,
  engine: string,
): readonly string[] {
  const { dockerfile, target, network, args = {}, labels = {} } = options;
  const each = (flag: string, values: Readonly<Record<string, string>>) =>
    Object.entries(values).map(([name, value]) => `${flag}=${name}=${value}`);
  return [
    'build',
    '--force-rm',
    // In its default format, Podman drops `HEALTHCHECK` and `SHELL`.
    ...(engine === 'podman' ? ['--format=docker'] : []),
    `--tag=${tag}`,
    ...(dockerfile === undefined ? [] : [`--file=${dockerfile}`]),
    ...(target === undefined ? [] : [`--target=${target}`]),
    ...(network === undefined ? [] : [`--network=${network}`]),
    ...(options.no_cache ? ['--no-cache'] : []),
    ...(options.pull ? ['--pull'] : []),
    ...each('--build-arg', args),
    ...each('--label', labels),
    '-',
  ];
}
