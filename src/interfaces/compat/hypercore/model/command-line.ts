/** Translates a command line of Hypercore to the equivalent one of Muster, for a suggestion. */
import { shellWords } from '../../../../lib/command-text.ts';
import { webPorts } from './ports.ts';

/** Returns undefined unless the words are a command of Hypercore. Its program name is optional. */
export function equivalentOfHypercore(line: readonly string[]): string | undefined {
  const words = line.slice(line[0] === 'hypercore' ? 1 : 0);
  const equivalent = words[0] === 'cluster' ? clusterCommand(words.slice(1)) : localCommand(words);
  return equivalent && `muster ${shellWords(equivalent)}`;
}

function clusterCommand([verb = '', ...args]: readonly string[]): readonly string[] | undefined {
  const [id = 'NAME'] = valuesOf(args, '--id');
  switch (verb) {
    case 'spawn':
      return deployment(args);
    case 'list':
      return ['services', 'list'];
    case 'logs':
      return ['services', 'logs', id];
    case 'stop':
      return ['services', 'remove', id];
    case 'metrics':
      return ['nodes', 'show', 'NODE'];
    default:
      if (verb === '' || verb.startsWith('-')) return ['up'];
      // The address has the port of the gossip protocol, whereas a node joins through the API.
      return /[.:]/.test(verb) ? ['join', verb.replace(/:\d+$/, '')] : undefined;
  }
}

function localCommand([verb, id = 'TASK']: readonly string[]): readonly string[] | undefined {
  return new Map([
    ['spawn', ['run', '--detach', '--isolation', 'microvm', '--image', 'IMAGE']],
    ['list', ['tasks', 'list']],
    ['stop', ['tasks', 'cancel', id]],
    ['attach', ['exec', '--console', id]],
  ]).get(verb);
}

/** The defaults of 1 CPU and 512 MB are Hypercore's. */
function deployment(args: readonly string[]): readonly string[] {
  const [image = 'IMAGE'] = valuesOf(args, '--image-ref', '--image');
  const [cpus = '1'] = valuesOf(args, '--cpu');
  const [megabytes = '512'] = valuesOf(args, '--mem');
  const [name = 'app'] = /[a-z][a-z0-9]*/.exec(image.toLowerCase().replace(/.*\//, '')) ?? [];
  const ports = valuesOf(args, '--ports')
    .flatMap((list) => list.split(','))
    .map((mapping) => {
      const [host, container = host] = mapping.split(':');
      return webPorts.includes(Number(host)) ? `--port ${container}` : `--publish ${mapping}`;
    });
  return [
    ...['deploy', name, '--image', image, '--cpus', cpus, '--memory', `${megabytes}m`],
    ...[...new Set(ports)].flatMap((flag) => flag.split(/ (.*)/s, 2)),
    ...valuesOf(args, '--env').flatMap((variable) => ['--env', variable]),
  ];
}

/** The values of every `FLAG VALUE` and `FLAG=VALUE` with one of these flags. */
function valuesOf(args: readonly string[], ...flags: readonly string[]): string[] {
  return args.flatMap((word, at) => {
    const [flag = '', value = args[at + 1]] = word.split(/=(.*)/s);
    return flags.includes(flag) && value !== undefined ? value : [];
  });
}
