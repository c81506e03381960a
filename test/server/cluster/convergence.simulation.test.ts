import './convergence.heavy.test.ts';
