/** Translates partitions and features into the requirements of a spec. */
import type { NodeTraits } from '../../../core/scheduler/node-traits.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { defaultPartition } from './job-state.ts';
import { invalid } from './values.ts';

interface Node extends Pick<NodeTraits, 'tags'> {
  readonly name: string;
  readonly hasRegistered: boolean;
  readonly gpus: { readonly count: number };
  readonly policy: Pick<NodeTraits['policy'], 'configured_tags'>;
}

type Selection = { readonly [Name in 'partition' | 'constraint' | 'exclude']?: string | undefined };

export function partitionsOf({ tags, gpus, policy }: Node): readonly string[] {
  const configured = [...tags].slice(0, policy.configured_tags ?? 0);
  return [...new Set([defaultPartition, ...(gpus.count > 0 ? ['gpu'] : []), ...configured])];
}

/** Returns a selector term. Alternatives become the names of the nodes that match now. */
function anyOf(nodes: readonly Node[], matches: (node: Node) => boolean): string {
  return nodes.flatMap((node) => (matches(node) ? node.name : [])).join();
}

/** The tags of a node that has been down since the controller started are unknown. */
const mayAppear = (nodes: readonly Node[], names: readonly string[]) =>
  /^[\w.-]+$/.test(names.join()) && nodes.some(({ hasRegistered }) => !hasRegistered);

function partitionTerms(nodes: readonly Node[], list: string): readonly string[] {
  const wanted = list.split(',');
  if (wanted.includes(defaultPartition)) return [];
  const names = anyOf(nodes, (node) => partitionsOf(node).some((one) => wanted.includes(one)));
  if (names === '' && !mayAppear(nodes, wanted))
    throw invalid(
      `invalid partition specified: ${list}`,
      `the partitions are ${[...new Set(nodes.flatMap(partitionsOf))].join(', ')}; an admin adds one with worker.tags`,
    );
  if (wanted.length > 1) return [names];
  return list !== 'gpu' || nodes.some(({ tags }) => tags.has(list)) ? [`tags=${list}`] : ['gpus>0'];
}

function featureTerms(nodes: readonly Node[], constraint: string): readonly string[] {
  const groups = constraint.split(/[&,]/).filter(Boolean);
  return groups.map((group) => {
    const inner = /^[[(](.*)[\])]$/.exec(group)?.[1];
    const features = (inner ?? group).split('|');
    const isAmbiguous = groups.length > 1 && features.length > 1 && inner === undefined;
    if (isAmbiguous || !features.every((one) => /^[\w.-]+$/.test(one)))
      throw invalid('Invalid feature specification', 'use a form such as a&b, a|b or a&(b|c)');
    const names = anyOf(nodes, ({ tags }) => features.some((one) => tags.has(one)));
    if (names === '' && !mayAppear(nodes, features))
      throw invalid(
        `Invalid feature specification: no node has ${group}`,
        'list the features with: sinfo -o "%N %f"',
      );
    return features.length > 1 ? names : `tags=${features.join()}`;
  });
}

/** Throws INVALID_ARGUMENT if no node has a partition or a feature. */
export function withPartition(
  spec: TaskSpec,
  nodes: readonly Node[],
  { partition, constraint = '', exclude = '' }: Selection,
): TaskSpec {
  // Scripts from other sites exclude more names than a selector can hold.
  const unwanted = new Set(exclude.split(','));
  const excluded = anyOf(nodes, ({ name }) => unwanted.has(name));
  const terms = [
    ...partitionTerms(nodes, partition || defaultPartition),
    ...featureTerms(nodes, constraint),
    ...(excluded ? [`-${excluded}`] : []),
  ];
  if (terms.length === 0) return spec;
  const node = [spec.requirements?.node ?? [], terms].flat().join(' ');
  return { ...spec, requirements: { ...spec.requirements, node } };
}
