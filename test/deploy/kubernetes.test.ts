/** Checks where the Services in deploy/kubernetes.yaml lead, and that the manual names the right addresses. */
import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';

const documents = readFileSync('deploy/kubernetes.yaml', 'utf8').split('\n---\n');
const ofKind = (kind: string): string[] => documents.filter((text) => text.includes(`\nkind: ${kind}\n`));
/** Returns the value of the first field with this name and indentation. The manifest has each value on one line. */
const field = (text: string, name: string): string => new RegExp(`^${name}: (.*)`, 'm').exec(text)?.[1] ?? '';
const labelsIn = (map: string): string[] => map.slice('{ '.length, -' }'.length).split(', ');

const [statefulSet = ''] = ofKind('StatefulSet');
const pods = Array.from(
  { length: Number(field(statefulSet, '  replicas')) },
  (_, ordinal) => `${field(statefulSet, '  name')}-${ordinal}`,
);

/** Kubernetes gives each pod of a StatefulSet a label with its name, besides the labels of the template. */
const labelsOf = (pod: string): string[] => [
  ...labelsIn(field(statefulSet, '      labels')),
  `statefulset.kubernetes.io/pod-name: ${pod}`,
];

test('g-counter-first selects only pod 0, and the other Services select all pods', () => {
  const services = ofKind('Service').map((service) => ({
    name: field(service, '  name'),
    pods: pods.filter((pod) =>
      labelsIn(field(service, '  selector')).every((label) => labelsOf(pod).includes(label)),
    ),
    affinity: field(service, '  sessionAffinity'),
  }));
  const all = ['g-counter-0', 'g-counter-1', 'g-counter-2'];
  expect(services).toEqual([
    { name: 'g-counter-peers', pods: all, affinity: '' },
    { name: 'g-counter-first', pods: ['g-counter-0'], affinity: '' },
    { name: 'g-counter-any', pods: all, affinity: 'ClientIP' },
  ]);
});

test('the manual gives the client g-counter-first and then the other pods, and names both Services for other callers', () => {
  const addresses = readFileSync('docs/operations.md', 'utf8').match(/(?<=`http:\/\/)g-counter[^`]*/g);
  const others = pods.slice(1).map((pod) => `${pod}.${field(statefulSet, '  serviceName')}:8080`);
  expect(addresses).toEqual(['g-counter-first', ...others, 'g-counter-first', 'g-counter-any']);
});
