import './etcd-model.slow.test.ts';
