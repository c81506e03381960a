import './correct-nodes.heavy.test.ts';
