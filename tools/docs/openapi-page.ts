/** Generates the copy of the OpenAPI document that makes changes of the API visible in a review. */
import { Document, visit } from 'yaml';
import { testCluster } from '../../src/daemon/testing/cluster.ts';
import { releaseVersion } from '../../src/lib/version.ts';
import { TestClient } from '../../src/platform/http/testing/client.ts';

/** A mapping or sequence takes one line if its JSON has at most this many characters. */
const inlineLengthMax = 100;

export async function openApiPage(): Promise<string> {
  const served = JSON.parse(await servedDocument());
  const document = new Document({
    ...served,
    info: { ...served.info, version: releaseVersion },
    components: { ...served.components, schemas: sortedByKey(served.components.schemas) },
    paths: sortedByKey(served.paths),
  });
  document.commentBefore =
    " Generated from the controller's routes by `npm run docs`. Do not edit.";
  visit(document, {
    Collection(_key, node) {
      node.flow = JSON.stringify(node).length <= inlineLengthMax;
    },
  });
  return document.toString({ lineWidth: 0, flowCollectionPadding: false, indentSeq: false });
}

async function servedDocument(): Promise<string> {
  const cluster = await testCluster();
  const client = new TestClient(cluster.apiServer);
  try {
    const key = await cluster.key('viewer');
    return (await client.call('GET', '/api/v1/openapi.json', { key })).text;
  } finally {
    await client.close();
    await cluster.stop();
  }
}

/** The served order depends on the order in which modules were loaded. */
function sortedByKey(record: object): object {
  return Object.fromEntries(Object.entries(record).toSorted(([a], [b]) => (a < b ? -1 : 1)));
}
