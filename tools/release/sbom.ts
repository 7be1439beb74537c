/** Generates the CycloneDX software bill of materials (SBOM) of a release. */
import manifest from '../../package.json' with { type: 'json' };
import { etcdComponent } from './etcd.ts';
import { run } from './run.ts';
import { prebuiltPackages, shippedPackages } from './shipped-packages.ts';

interface Sbom {
  readonly metadata: { readonly component: { readonly 'bom-ref': string } };
  readonly components: readonly { readonly 'bom-ref': string }[];
  readonly dependencies: readonly { readonly ref: string; readonly dependsOn: readonly string[] }[];
}

const refOf = ({ name, version }: { name: string; version: string }) => `${name}@${version}`;

/** Returns npm's SBOM of the lock file as JSON, reduced to the packages that a release contains. */
export async function generateSbom(): Promise<string> {
  const options = ['--sbom-format=cyclonedx', '--sbom-type=application', '--package-lock-only'];
  const all: Sbom = JSON.parse(await run('npm', ['sbom', ...options, '--include=dev']));
  const shipped = new Set(shippedPackages().map(refOf));
  const prebuilt = prebuiltPackages().packages.filter((it) => !shipped.has(refOf(it)));
  const components = [
    // npm's scope and properties would mark the bundled packages as unused in production.
    ...all.components
      .filter((it) => shipped.has(it['bom-ref']))
      .map((it) => ({ ...it, scope: undefined, properties: undefined })),
    etcdComponent,
    ...prebuilt.map((it) => ({
      'bom-ref': refOf(it),
      type: 'library',
      name: it.name,
      version: it.version,
      purl: `pkg:npm/${refOf(it).replace(/^@/, '%40')}`,
      licenses: [{ expression: it.license }],
    })),
  ];
  const edges = all.dependencies
    .filter(({ ref }) => shipped.has(ref))
    .map(({ ref, dependsOn }) => ({ ref, dependsOn: dependsOn.filter((it) => shipped.has(it)) }));
  // Muster depends on its direct dependencies, and on each package whose dependants are not shipped.
  const { component } = all.metadata;
  const direct = all.dependencies.find(({ ref }) => ref === component['bom-ref'])?.dependsOn ?? [];
  const indirect = new Set(edges.flatMap(({ dependsOn }) => dependsOn));
  const dependsOn = components
    .map((it) => it['bom-ref'])
    .filter((ref) => direct.includes(ref) || !indirect.has(ref));
  const sbom = {
    ...all,
    // npm names the application after the directory of the clone.
    metadata: { ...all.metadata, component: { ...component, name: manifest.name } },
    components,
    dependencies: [{ ref: component['bom-ref'], dependsOn }, ...edges],
  };
  return `${JSON.stringify(sbom, null, 2)}\n`;
}
