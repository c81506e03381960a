import './correct-nodes.test.ts';
