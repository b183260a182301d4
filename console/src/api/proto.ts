// Written by proto.mjs from proto/ottla/v1. 64-bit integers are strings, `bytes` are base64; a message that is
// empty may be absent.

export interface InternalHello {
  clusterId: string;
  nodeId: number;
  directoryId: string;
  incarnationId: string;
  protocolVersion: number;
  expectedNodeId: number;
  maxProtocolVersion: number;
  features: SupportedFeature[];
  lineageId: string;
  expectedDirectoryId: string;
  controllerAddress: string;
  raftId?: string;
  expectedRaftId?: string;
}

export interface SupportedFeature {
  name: string;
  minLevel: number;
  maxLevel: number;
}

export interface NodeProcess {
  version: string;
  clockMs: string;
  openFiles?: string;
  maxOpenFiles?: string;
  diskProblem?: string;
  panics: TaskPanic[];
  rejectedFiles: string[];
}

export interface TaskPanic {
  task: string;
  description: string;
  count: string;
  impact: PanicImpact;
}

export type PanicImpact = "PANIC_IMPACT_CONTAINED" | "PANIC_IMPACT_UNTIL_RESTART" | "PANIC_IMPACT_NODE";

export interface KafkaError {
  code: number;
  message: string;
}

export interface QuotaEntity {
  user?: string;
  clientId?: string;
  ip?: string;
}

export interface Acl {
  resourceType: number;
  patternType: number;
  resourceName: string;
  principal: string;
  host: string;
  operation: number;
  permission: number;
}

export type ListConnectClustersRequest = Record<string, never>;

export interface ListConnectClustersResponse {
  clusters: string[];
}

export interface ListConnectorsRequest {
  cluster: string;
}

export interface ListConnectorsResponse {
  connectors: ConnectorSummary[];
}

export interface ConnectorSummary {
  name: string;
  connectorType: string;
  connectorClass: string;
  state: string;
  worker: string;
  tasks: ConnectorTask[];
  groupId: string;
}

export interface ConnectorTask {
  id: number;
  state: string;
  worker: string;
}

export interface DescribeConnectorRequest {
  cluster: string;
  connector: string;
}

export interface DescribeConnectorResponse {
  connector?: ConnectorSummary;
  settings: ConnectorSetting[];
  failures: ConnectorFailure[];
  detailsWithheld: boolean;
  messagesWithheld: boolean;
  mayAlter: boolean;
}

export interface ConnectorSetting {
  name: string;
  value?: string;
}

export interface ConnectorFailure {
  task?: number;
  trace: string;
  worker: string;
}

export type ConnectorAction = "CONNECTOR_ACTION_UNSPECIFIED" | "CONNECTOR_ACTION_PAUSE" | "CONNECTOR_ACTION_RESUME" | "CONNECTOR_ACTION_RESTART";

export interface AlterConnectorRequest {
  cluster: string;
  connector: string;
  action: ConnectorAction;
  task?: number;
}

export type AlterConnectorResponse = Record<string, never>;

export interface MirrorLinkSettings {
  sourceConfig: string;
  sourceServers: string;
  topics: string;
  excludeTopics: string;
  groups: string;
  replicationFactor: number;
  bytesPerSecond: string;
  ownRetention: boolean;
  skipAcls: boolean;
  skipQuotas: boolean;
  reversal?: MirrorReversal;
}

export interface MirrorReversal {
  excludedTopics: string[];
  replicationFactor: number;
  isRestored: boolean;
  ownTopics: string[];
  uncopiedTopics: string[];
}

export interface MirrorCopyState {
  failure?: MirrorFailure;
  startOffset?: string;
  keysUnchecked: boolean;
  emptyEnd?: MirrorLogEnd;
  resumedUnchecked: boolean;
  firstCopy: boolean;
}

export interface MirrorLogEnd {
  offset: string;
  maxTimestamp?: string;
}

export interface MirrorFailure {
  kind: MirrorFailureKind;
  offset: string;
  endOffset: string;
  discardAll: boolean;
}

export type MirrorFailureKind = "MIRROR_FAILURE_KIND_TRUNCATION_CANCELLED" | "MIRROR_FAILURE_KIND_DIVERGED" | "MIRROR_FAILURE_KIND_RECORDS_LOST" | "MIRROR_FAILURE_KIND_TOMBSTONES_MISSED";

export type MirrorTopicState = "MIRROR_TOPIC_STATE_MIRRORING" | "MIRROR_TOPIC_STATE_PROMOTING" | "MIRROR_TOPIC_STATE_FAILING_OVER" | "MIRROR_TOPIC_STATE_PROMOTED";

export interface MirrorPromotionPoint {
  leaderEpoch: number;
  offsets: string[];
}

export interface DivergedRecords {
  brokerId: number;
  path: string;
  firstOffset: string;
  endOffset: string;
}

export interface CreateMirrorLinkRequest {
  name: string;
  settings?: MirrorLinkSettings;
  validateOnly: boolean;
  replace: boolean;
  followRetention: boolean;
  acceptNewReaders: boolean;
  checkRedirects: boolean;
}

export interface CreateMirrorLinkResponse {
  sourceClusterId: string;
  topics: string[];
  existed: boolean;
  warnings: string[];
  redirectProblems: string[];
  notCopied: string[];
}

export interface AlterMirrorLinkRequest {
  name: string;
  paused?: boolean;
  bytesPerSecond?: string;
  validateOnly: boolean;
}

export type AlterMirrorLinkResponse = Record<string, never>;

export interface DeleteMirrorLinkRequest {
  name: string;
  deleteTopics: boolean;
  validateOnly: boolean;
}

export interface DeleteMirrorLinkResponse {
  existed: boolean;
  deletedTopics: string[];
}

export interface DescribeMirrorLinksRequest {
  name: string;
  includeTopics: boolean;
  includePartitions: boolean;
}

export interface DescribeMirrorLinksResponse {
  links: MirrorLinkDescription[];
  clusterId: string;
  readOnlyTopics: Record<string, string>;
  clientsTurnedAway: string;
}

export interface MirrorLinkDescription {
  name: string;
  settings?: MirrorLinkSettings;
  sourceClusterId: string;
  state: string;
  topicCount: number;
  promotedTopicCount: number;
  partitionCount: number;
  lag?: string;
  copiedBytes: string;
  problems: string[];
  warnings: string[];
  groupsAtSource: string[];
  topics: MirrorTopicDescription[];
  localTopics: string[];
  addedTopics: string[];
  deletedTopics: string[];
  revokedAcls: Acl[];
  notCopied: string[];
  changedGroupSettings: ChangedGroupSetting[];
  copiedQuotas: CopiedQuota[];
  removedUsers: string[];
}

export interface ChangedGroupSetting {
  groupId: string;
  key: string;
  value?: string;
}

export interface CopiedQuota {
  entity?: QuotaEntity;
  key: string;
}

export interface MirrorTopicDescription {
  name: string;
  topicId: string;
  sourceTopicId: string;
  state: MirrorTopicState;
  partitionCount: number;
  lag?: string;
  promotion?: MirrorPromotionPoint;
  partitions: MirrorPartitionDescription[];
}

export interface MirrorPartitionDescription {
  partition: number;
  highWatermark?: string;
  sourceHighWatermark?: string;
  problem: string;
  truncating: boolean;
  diverged?: DivergedRecords;
}

export interface ResyncMirrorRequest {
  name: string;
  topics: string;
  validateOnly: boolean;
}

export interface ResyncMirrorResponse {
  partitions: MirrorResync[];
}

export interface MirrorResync {
  topic: string;
  partition: number;
  problem: string;
  action: string;
  error?: KafkaError;
}

export interface PromoteMirrorRequest {
  name: string;
  topics: string;
  failover: boolean;
  ignoreProducerIdConflicts: boolean;
  validateOnly: boolean;
}

export interface PromoteMirrorResponse {
  topics: string[];
  blockers: string[];
  warnings: string[];
  lag: string;
  groupCount: number;
  transactionalIdCount: number;
  aborted: MirrorOpenTransaction[];
  notCopied: string[];
}

export interface MirrorOpenTransaction {
  topic: string;
  partition: number;
  producerId: string;
  producerEpoch: number;
  firstOffset: string;
}

export interface DemoteTopicsRequest {
  link: string;
  topics: MirrorTopicDescription[];
  validateOnly: boolean;
  requireReadOnly: boolean;
}

export interface DemoteTopicsResponse {
  results: KafkaError[];
  access?: AccessAdoption;
}

export interface AccessAdoption {
  problems: string[];
  warnings: string[];
}

export interface SetTopicsReadOnlyRequest {
  topicIds: string[];
  readOnly: boolean;
  validateOnly: boolean;
}

export interface SetTopicsReadOnlyResponse {
  results: KafkaError[];
}

export interface DescribeTablesRequest {
  topic: string;
}

export interface DescribeTablesResponse {
  tables: TableStatus[];
  unavailable: string[];
}

export interface TableStatus {
  topic: string;
  mode: string;
  writer?: number;
  location: string;
  metadataLocation: string;
  contents?: TableContents;
  lagOffsets?: string;
  lagMs: string;
  targetLagMs: string;
  topicRetentionMs?: string;
  error: string;
  errorMs: string;
  outlivesTopic: boolean;
  publication?: TablePublication;
  released: TableDifference[];
}

export interface TablePublication {
  name: string;
  isCurrent: boolean;
  error: string;
  errorMs: string;
}

export interface TableContents {
  rows: string;
  dataFiles: string;
  dataBytes: string;
  snapshots: number;
  committedMs: string;
  errorRows: string;
  lastRowError: string;
  lastRowErrorMs: string;
  differences: TableDifference[];
  mapping: number;
  layout: string;
  notices: TableNotice[];
}

export interface TableNotice {
  kind: TableNoticeKind;
  column: string;
  reason: string;
  foundMs: string;
}

export type TableNoticeKind = "TABLE_NOTICE_KIND_UNSPECIFIED" | "TABLE_NOTICE_KIND_NULL_COLUMN" | "TABLE_NOTICE_KIND_OLD_MAPPING" | "TABLE_NOTICE_KIND_NEEDS_REBUILD" | "TABLE_NOTICE_KIND_MISSED_TOMBSTONES" | "TABLE_NOTICE_KIND_KEY_SCHEMA_CHANGED" | "TABLE_NOTICE_KIND_PARTITIONS_ADDED" | "TABLE_NOTICE_KIND_KEY_LIMIT" | "TABLE_NOTICE_KIND_RECORDS_WITHOUT_KEY";

export interface TableDifference {
  kind: TableDifferenceKind;
  partition: number;
  startOffset: string;
  endOffset: string;
  foundMs: string;
}

export type TableDifferenceKind = "TABLE_DIFFERENCE_KIND_UNSPECIFIED" | "TABLE_DIFFERENCE_KIND_MISSED" | "TABLE_DIFFERENCE_KIND_TRUNCATED" | "TABLE_DIFFERENCE_KIND_COMPACTED" | "TABLE_DIFFERENCE_KIND_RELEASED";

export interface DeleteTableRequest {
  topic: string;
  onlyLostFiles: boolean;
  forgetErasures: boolean;
}

export interface DeleteTableResponse {
  location: string;
  lostFiles: string;
  lostRows: string;
}

export interface CountTableLossRequest {
  topic: string;
}

export interface CountTableLossResponse {
  lostRows: string;
  uncertainRows: string;
}

export interface EraseTableRowsRequest {
  topic: string;
  rows: TableRowPosition[];
}

export interface TableRowPosition {
  partition: number;
  offset: string;
}

export interface EraseTableRowsResponse {
  erasedRows: string;
  rewrittenFiles: string;
  filesDeletedMs: string;
  positionsInTopic?: string;
  isComplete: boolean;
}

export interface AdminMethods {
  DescribeHealth: { request: DescribeHealthRequest; response: DescribeHealthResponse; kind: "single" };
  DescribeListener: { request: DescribeListenerRequest; response: DescribeListenerResponse; kind: "single" };
  DiagnoseBroker: { request: DiagnoseBrokerRequest; response: DiagnoseBrokerResponse; kind: "single" };
  DescribeCluster: { request: DescribeClusterRequest; response: DescribeClusterResponse; kind: "single" };
  AdminCreateTopics: { request: AdminCreateTopicsRequest; response: AdminCreateTopicsResponse; kind: "single" };
  ListTopics: { request: ListTopicsRequest; response: ListTopicsResponse; kind: "single" };
  DescribeTopics: { request: DescribeTopicsRequest; response: DescribeTopicsResponse; kind: "single" };
  AdminDeleteTopics: { request: AdminDeleteTopicsRequest; response: AdminDeleteTopicsResponse; kind: "single" };
  ListDeletedTopics: { request: ListDeletedTopicsRequest; response: ListDeletedTopicsResponse; kind: "single" };
  UndeleteTopic: { request: UndeleteTopicRequest; response: UndeleteTopicResponse; kind: "single" };
  PurgeDeletedTopic: { request: PurgeDeletedTopicRequest; response: PurgeDeletedTopicResponse; kind: "single" };
  CheckDeletedReplicas: { request: CheckDeletedReplicasRequest; response: CheckDeletedReplicasResponse; kind: "single" };
  AddPartitions: { request: AddPartitionsRequest; response: AddPartitionsResponse; kind: "single" };
  EmptyTopic: { request: EmptyTopicRequest; response: EmptyTopicResponse; kind: "single" };
  DescribeActivity: { request: DescribeActivityRequest; response: DescribeActivityResponse; kind: "single" };
  DescribeConfigs: { request: DescribeConfigsRequest; response: DescribeConfigsResponse; kind: "single" };
  ListConfiguredGroups: { request: ListConfiguredGroupsRequest; response: ListConfiguredGroupsResponse; kind: "single" };
  AdminAlterConfigs: { request: AdminAlterConfigsRequest; response: AdminAlterConfigsResponse; kind: "single" };
  DescribeClusterDefaults: { request: DescribeClusterDefaultsRequest; response: DescribeConfigsResponse; kind: "single" };
  ReviewChange: { request: ReviewChangeRequest; response: ReviewChangeResponse; kind: "single" };
  ListTopicPolicies: { request: ListTopicPoliciesRequest; response: ListTopicPoliciesResponse; kind: "single" };
  CheckTopicPolicies: { request: CheckTopicPoliciesRequest; response: CheckTopicPoliciesResponse; kind: "single" };
  AdminElectLeaders: { request: AdminElectLeadersRequest; response: AdminElectLeadersResponse; kind: "single" };
  AdminRecoverPartitions: { request: AdminRecoverPartitionsRequest; response: AdminRecoverPartitionsResponse; kind: "single" };
  VerifyReplica: { request: VerifyReplicaRequest; response: VerifyReplicaResponse; kind: "single" };
  SkipDamagedRecords: { request: SkipDamagedRecordsRequest; response: SkipDamagedRecordsResponse; kind: "single" };
  ListBrokers: { request: ListBrokersRequest; response: ListBrokersResponse; kind: "single" };
  CheckRestart: { request: CheckRestartRequest; response: CheckRestartResponse; kind: "single" };
  ShutdownBroker: { request: ShutdownBrokerRequest; response: ShutdownBrokerResponse; kind: "single" };
  AdminUnregisterBroker: { request: AdminUnregisterBrokerRequest; response: AdminUnregisterBrokerResponse; kind: "single" };
  DescribeBroker: { request: DescribeBrokerRequest; response: DescribeBrokerResponse; kind: "single" };
  RemoveAsideReplica: { request: RemoveAsideReplicaRequest; response: RemoveAsideReplicaResponse; kind: "single" };
  AdminAlterReassignments: { request: AdminAlterReassignmentsRequest; response: AdminAlterReassignmentsResponse; kind: "single" };
  ListReassignments: { request: ListReassignmentsRequest; response: ListReassignmentsResponse; kind: "single" };
  AdminDrainBroker: { request: AdminDrainBrokerRequest; response: AdminDrainBrokerResponse; kind: "single" };
  AdminDescribeBalance: { request: AdminDescribeBalanceRequest; response: AdminDescribeBalanceResponse; kind: "single" };
  DescribeFeatures: { request: DescribeFeaturesRequest; response: DescribeFeaturesResponse; kind: "single" };
  AdminUpdateFeatures: { request: AdminUpdateFeaturesRequest; response: AdminUpdateFeaturesResponse; kind: "single" };
  AdminDescribeQuorum: { request: AdminDescribeQuorumRequest; response: AdminDescribeQuorumResponse; kind: "single" };
  AddController: { request: AddControllerRequest; response: AddControllerResponse; kind: "single" };
  RemoveController: { request: RemoveControllerRequest; response: RemoveControllerResponse; kind: "single" };
  CreateMirrorLink: { request: CreateMirrorLinkRequest; response: CreateMirrorLinkResponse; kind: "single" };
  DescribeMirrorLinks: { request: DescribeMirrorLinksRequest; response: DescribeMirrorLinksResponse; kind: "single" };
  AlterMirrorLink: { request: AlterMirrorLinkRequest; response: AlterMirrorLinkResponse; kind: "single" };
  DeleteMirrorLink: { request: DeleteMirrorLinkRequest; response: DeleteMirrorLinkResponse; kind: "single" };
  ResyncMirror: { request: ResyncMirrorRequest; response: ResyncMirrorResponse; kind: "single" };
  PromoteMirror: { request: PromoteMirrorRequest; response: PromoteMirrorResponse; kind: "single" };
  DemoteTopics: { request: DemoteTopicsRequest; response: DemoteTopicsResponse; kind: "single" };
  SetTopicsReadOnly: { request: SetTopicsReadOnlyRequest; response: SetTopicsReadOnlyResponse; kind: "single" };
  DescribeTiering: { request: DescribeTieringRequest; response: DescribeTieringResponse; kind: "single" };
  ListTierBackups: { request: ListTierBackupsRequest; response: ListTierBackupsResponse; kind: "single" };
  RestoreTopic: { request: RestoreTopicRequest; response: RestoreTopicResponse; kind: "single" };
  RestoreAccessRules: { request: RestoreAccessRulesRequest; response: RestoreAccessRulesResponse; kind: "single" };
  RestoreGroupOffsets: { request: RestoreGroupOffsetsRequest; response: RestoreGroupOffsetsResponse; kind: "single" };
  AdoptTieredObjects: { request: AdoptTieredObjectsRequest; response: AdoptTieredObjectsResponse; kind: "single" };
  RestoreClusterState: { request: RestoreClusterStateRequest; response: RestoreClusterStateResponse; kind: "single" };
  VerifyTierBackup: { request: VerifyTierBackupRequest; response: VerifyTierBackupResponse; kind: "single" };
  UploadTierBackup: { request: UploadTierBackupRequest; response: UploadTierBackupResponse; kind: "single" };
  ClaimTierStore: { request: ClaimTierStoreRequest; response: ClaimTierStoreResponse; kind: "single" };
  DescribeTables: { request: DescribeTablesRequest; response: DescribeTablesResponse; kind: "single" };
  DeleteTable: { request: DeleteTableRequest; response: DeleteTableResponse; kind: "single" };
  CountTableLoss: { request: CountTableLossRequest; response: CountTableLossResponse; kind: "single" };
  EraseTableRows: { request: EraseTableRowsRequest; response: EraseTableRowsResponse; kind: "single" };
  ListGroups: { request: ListGroupsRequest; response: ListGroupsResponse; kind: "single" };
  DescribeGroup: { request: DescribeGroupRequest; response: DescribeGroupResponse; kind: "single" };
  DescribeGroupLag: { request: DescribeGroupLagRequest; response: DescribeGroupLagResponse; kind: "single" };
  DescribeManyGroups: { request: DescribeManyGroupsRequest; response: DescribeManyGroupsResponse; kind: "single" };
  ListGroupLag: { request: ListGroupLagRequest; response: ListGroupLagResponse; kind: "single" };
  AdminDeleteGroups: { request: AdminDeleteGroupsRequest; response: AdminDeleteGroupsResponse; kind: "single" };
  DeleteGroupOffsets: { request: DeleteGroupOffsetsRequest; response: DeleteGroupOffsetsResponse; kind: "single" };
  PauseGroup: { request: PauseGroupRequest; response: PauseGroupResponse; kind: "single" };
  ResetGroupOffsets: { request: ResetGroupOffsetsRequest; response: ResetGroupOffsetsResponse; kind: "single" };
  SkipRecord: { request: SkipRecordRequest; response: SkipRecordResponse; kind: "single" };
  RedriveGivenUp: { request: RedriveGivenUpRequest; response: RedriveGivenUpResponse; kind: "single" };
  AdminListOffsets: { request: AdminListOffsetsRequest; response: AdminListOffsetsResponse; kind: "single" };
  ListTransactions: { request: ListTransactionsRequest; response: ListTransactionsResponse; kind: "single" };
  DescribeTransaction: { request: DescribeTransactionRequest; response: DescribeTransactionResponse; kind: "single" };
  FindHangingTransactions: { request: FindHangingTransactionsRequest; response: FindHangingTransactionsResponse; kind: "single" };
  AbortTransaction: { request: AbortTransactionRequest; response: AbortTransactionResponse; kind: "single" };
  ListAcls: { request: ListAclsRequest; response: ListAclsResponse; kind: "single" };
  AddAcls: { request: AddAclsRequest; response: AddAclsResponse; kind: "single" };
  RemoveAcls: { request: RemoveAclsRequest; response: RemoveAclsResponse; kind: "single" };
  DescribePermissions: { request: DescribePermissionsRequest; response: DescribePermissionsResponse; kind: "single" };
  ExplainAccess: { request: ExplainAccessRequest; response: ExplainAccessResponse; kind: "single" };
  ListUsers: { request: ListUsersRequest; response: ListUsersResponse; kind: "single" };
  SetPassword: { request: SetPasswordRequest; response: SetPasswordResponse; kind: "single" };
  RemoveUser: { request: RemoveUserRequest; response: RemoveUserResponse; kind: "single" };
  ListQuotas: { request: ListQuotasRequest; response: ListQuotasResponse; kind: "single" };
  AlterQuotas: { request: AlterQuotasRequest; response: AlterQuotasResponse; kind: "single" };
  ListConnectClusters: { request: ListConnectClustersRequest; response: ListConnectClustersResponse; kind: "single" };
  ListConnectors: { request: ListConnectorsRequest; response: ListConnectorsResponse; kind: "single" };
  DescribeConnector: { request: DescribeConnectorRequest; response: DescribeConnectorResponse; kind: "single" };
  AlterConnector: { request: AlterConnectorRequest; response: AlterConnectorResponse; kind: "single" };
  DisconnectClients: { request: DisconnectClientsRequest; response: DisconnectClientsResponse; kind: "single" };
  ListClients: { request: ListClientsRequest; response: ListClientsResponse; kind: "single" };
  ListMovingClients: { request: ListMovingClientsRequest; response: ListMovingClientsResponse; kind: "single" };
  DescribeClientMetrics: { request: DescribeClientMetricsRequest; response: DescribeClientMetricsResponse; kind: "single" };
}

export type DescribeHealthRequest = Record<string, never>;

export type HealthLevel = "OK" | "WARNING" | "CRITICAL";

export interface DescribeHealthResponse {
  level: HealthLevel;
  summary: string;
  problems: HealthProblem[];
  offlinePartitions: number;
  underMinIsrPartitions: number;
  underReplicatedPartitions: number;
  fencedBrokers: number[];
  activeController: number;
  fullestDisk?: DiskUse;
  brokers: number;
  topics: number;
  partitions: number;
  sizeBytes: string;
  bytesInPerSecond?: number;
  bytesOutPerSecond?: number;
  unavailable: string[];
  notes: HealthProblem[];
  blamedBrokers: number[];
  integrity: BrokerIntegrity[];
  problemsByCause: HealthProblem[];
  applicationTopics: number;
  applicationPartitions: number;
}

export interface HealthProblem {
  level: HealthLevel;
  kind: string;
  sentence: string;
  advice: string;
  topic: string;
  partitions: number[];
  brokerId?: number;
  shortfall?: IsrShortfall;
  rack: string;
}

export interface IsrShortfall {
  inSync: number;
  needed: number;
  missing: number[];
}

export interface DiskUse {
  brokerId: number;
  path: string;
  totalBytes: string;
  usableBytes: string;
}

export interface DescribeClientMetricsRequest {
  clientInstanceId: string;
}

export interface DescribeClientMetricsResponse {
  subscriptions: ClientMetricsSubscription[];
  subscriptionsHidden: boolean;
  clients: ClientMetricsInstance[];
  unavailableBrokers: number[];
}

export interface ClientMetricsSubscription {
  name: string;
  metrics: string[];
  intervalMs: number;
  patterns: string[];
}

export interface ClientMetricsInstance {
  brokerId: number;
  clientInstanceId: string;
  clientId: string;
  principal: string;
  address: string;
  softwareName: string;
  softwareVersion: string;
  attributes: string[];
  ageMs: number;
  intervalMs: number;
  terminated: boolean;
  series: number;
  dropped: number;
  values: ClientMetricValue[];
}

export interface ClientMetricValue {
  name: string;
  attributes: string[];
  value: number;
  counter: boolean;
}

export type DescribeListenerRequest = Record<string, never>;

export interface DescribeListenerResponse {
  brokerId: number;
  clusterId: string;
  listener: string;
  securityProtocol: string;
  saslMechanisms: string[];
  brokers: AdvertisedBroker[];
  clockMs: string;
  staleMetadata: boolean;
  principal: string;
  turnsClientsAway: boolean;
}

export interface AdvertisedBroker {
  brokerId: number;
  address?: string;
}

export interface DiagnoseBrokerRequest {
  brokerId: number;
}

export interface DiagnoseBrokerResponse {
  process?: NodeProcess;
  listeners: ListenerDiagnosis[];
  disks: DiskDiagnosis[];
  brokers: PeerDiagnosis[];
  controllers: PeerDiagnosis[];
  nodeCertificateSecondsLeft?: string;
  internalPortBypassesAcls: boolean;
  stalledShareWindows: StalledShareWindow[];
  clientState?: ClientState;
  auditTopic?: AuditTopicStatus;
  ignoredGroupAcls: string;
  followerWaits: FollowerWait[];
  nodeCertificateIssuer?: string;
}

export interface FollowerWait {
  brokerId: number;
  recentShare: number;
  isCopying: boolean;
}

export interface AuditTopicStatus {
  queuedEvents: string;
  droppedEvents: string;
  problem?: string;
}

export interface ClientState {
  producers: string;
  topicWithMostProducers?: string;
  transactionalIds: string;
  groups: string;
  offsets: string;
  memoryLimitBytes: string;
}

export interface StalledShareWindow {
  groupId: string;
  topic: string;
  partition: number;
  delivery?: ShareDelivery;
}

export interface ListenerDiagnosis {
  name: string;
  fallsBackToLocalhost: boolean;
  certificateSecondsLeft?: string;
  signingKeys?: SigningKeyStatus;
  claimThatCanNameASuperUser?: string;
}

export interface SigningKeyStatus {
  url: string;
  keys: number;
  problem?: string;
}

export interface DiskDiagnosis {
  path: string;
  usableBytes: string;
  growthBytesPerSecond?: number;
  largestTopic?: string;
  slowSyncMs?: string;
  longSyncShare?: number;
  journalLongSyncShare?: number;
  journalVolumeUnused: boolean;
  stalledMoves: StalledMove[];
  readShare?: number;
  isBrokerSlow: boolean;
}

export interface StalledMove {
  topic: string;
  partition: number;
  limitBytesPerSecond?: string;
}

export interface PeerDiagnosis {
  nodeId: number;
  address: string;
  failure?: PeerFailure;
  process?: NodeProcess;
  clockAheadMs: string;
  clockErrorMs: string;
  certificateSecondsLeft?: string;
}

export type PeerStep = "PEER_STEP_CONNECT" | "PEER_STEP_DNS" | "PEER_STEP_TLS";

export interface PeerFailure {
  step: PeerStep;
  reason: string;
}

export type DescribeClusterRequest = Record<string, never>;

export interface DescribeClusterResponse {
  clusterId: string;
  activeController: number;
  controllerEpoch: number;
  metadataCommittedOffset: string;
  controllers: ControllerNode[];
  brokers: BrokerNode[];
}

export interface ControllerNode {
  nodeId: number;
  address: string;
  active: boolean;
  logEndOffset: string;
  lag: string;
  unreachable: boolean;
}

export interface BrokerNode {
  brokerId: number;
  listeners: Record<string, string>;
  rack: string;
  fenced: boolean;
  inControlledShutdown: boolean;
  brokerEpoch: string;
  version: string;
  leaders: number;
  replicas: number;
}

export interface AdminReplicas {
  brokerIds: number[];
}

export interface AdminNewTopic {
  name: string;
  partitions?: number;
  replicationFactor?: number;
  assignments: Record<string, AdminReplicas>;
  configs: Record<string, string>;
}

export interface AdminCreateTopicsRequest {
  topics: AdminNewTopic[];
  validateOnly: boolean;
  timeoutMs?: number;
}

export interface AdminCreateTopicsResponse {
  topics: AdminTopicResult[];
}

export interface AdminTopicResult {
  name: string;
  topicId: string;
  error?: KafkaError;
  partitions: number;
  replicationFactor: number;
}

export interface ListTopicsRequest {
  includeInternal: boolean;
  includeFigures: boolean;
}

export interface ListTopicsResponse {
  topics: TopicSummary[];
  unavailable: string[];
}

export interface TopicSummary {
  name: string;
  topicId: string;
  partitions: number;
  replicationFactor: number;
  underReplicated: number;
  offline: number;
  figures?: TopicFigures;
  mirrorState: string;
  hasDefaultReplicationFactor: boolean;
}

export interface TopicFigures {
  sizeBytes: string;
  bytesInPerSecond?: number;
  recordsInPerSecond?: number;
  bytesOutPerSecond?: number;
  remoteBytes: string;
}

export interface DescribeTopicsRequest {
  names: string[];
}

export interface DescribeTopicsResponse {
  topics: TopicDescription[];
}

export interface TopicDescription {
  name: string;
  topicId: string;
  error?: KafkaError;
  partitions: PartitionDescription[];
  configs: Record<string, string>;
  keySchema?: TopicSchema;
  valueSchema?: TopicSchema;
  auditEnabled?: boolean;
  cannotEmpty: string;
}

export interface TopicSchema {
  subject: string;
  messageName?: string;
}

export interface PartitionDescription {
  partition: number;
  leader: number;
  leaderEpoch: number;
  replicas: number[];
  isr: number[];
  elr: number[];
  partitionEpoch: number;
  addingReplicas: number[];
  removingReplicas: number[];
  minInsyncReplicas: number;
}

export interface AdminDeleteTopicsRequest {
  names: string[];
  timeoutMs?: number;
  topicIds: string[];
}

export interface AdminDeleteTopicsResponse {
  topics: AdminTopicResult[];
  restorableTopicIds: string[];
  undeletePeriodMs: string;
}

export type ListDeletedTopicsRequest = Record<string, never>;

export interface ListDeletedTopicsResponse {
  topics: DeletedTopicSummary[];
  undeletePeriodMs: string;
}

export interface DeletedTopicSummary {
  name: string;
  topicId: string;
  partitions: number;
  deletedMs?: string;
  nameInUse: boolean;
}

export interface UndeleteTopicRequest {
  topicId: string;
  replace: boolean;
  acceptDataLoss: boolean;
  acceptNewReaders: boolean;
}

export interface UndeleteTopicResponse {
  incompletePartitions: number[];
}

export interface PurgeDeletedTopicRequest {
  topicId: string;
}

export type PurgeDeletedTopicResponse = Record<string, never>;

export interface CheckDeletedReplicasRequest {
  topicId: string;
}

export interface CheckDeletedReplicasResponse {
  brokerId: number;
  brokerEpoch: string;
  nextLeaderEpoch: number;
  replicas: DeletedReplica[];
  openProducerIds: string[];
}

export interface DeletedReplica {
  partition: number;
  directoryId: string;
  lastEpoch: number;
  logEndOffset: string;
  intact: boolean;
  wasServing: boolean;
}

export interface AddPartitionsRequest {
  topic: string;
  totalCount: number;
  validateOnly: boolean;
  timeoutMs?: number;
}

export interface AddPartitionsResponse {
  error?: KafkaError;
}

export type AdminConfigScope = "ADMIN_CONFIG_SCOPE_UNSPECIFIED" | "ADMIN_CONFIG_SCOPE_TOPIC" | "ADMIN_CONFIG_SCOPE_BROKER" | "ADMIN_CONFIG_SCOPE_CLUSTER" | "ADMIN_CONFIG_SCOPE_GROUP" | "ADMIN_CONFIG_SCOPE_TOPIC_POLICY";

export interface DescribeConfigsRequest {
  scope: AdminConfigScope;
  name: string;
}

export interface DescribeConfigsResponse {
  error?: KafkaError;
  configs: ConfigDescription[];
}

export interface ConfigDescription {
  name: string;
  value: string;
  source: string;
  readOnly: boolean;
  documentation: string;
  cannotChange: string;
  overridingBrokers: number[];
}

export type DescribeClusterDefaultsRequest = Record<string, never>;

export interface ReviewChangeRequest {
  configs?: AdminAlterConfigsRequest;
  acls?: AddAclsRequest;
  quotaEntity?: QuotaEntity;
  user?: string;
}

export interface ReviewChangeResponse {
  warnings: string[];
  dataLoss: string;
  plannedOn: string;
}

export interface ListTopicPoliciesRequest {
  prefix: string;
  includeUsage: boolean;
}

export interface ListTopicPoliciesResponse {
  policies: TopicPolicyStatus[];
}

export interface TopicPolicyStatus {
  prefix: string;
  config: Record<string, string>;
  topics: number;
  partitions: number;
  violationCount: number;
  violations: TopicPolicyViolation[];
  sizeBytes?: string;
  remoteBytes?: string;
}

export interface TopicPolicyViolation {
  topic: string;
  key: string;
  message: string;
}

export interface CheckTopicPoliciesRequest {
  policies: TopicPolicyConfig[];
  changes: PlannedTopicChange[];
}

export interface TopicPolicyConfig {
  prefix: string;
  config: Record<string, string>;
}

export interface PlannedTopicChange {
  topic: string;
  create: boolean;
  partitions?: number;
  replicationFactor?: number;
  set: Record<string, string>;
  delete: string[];
}

export interface CheckTopicPoliciesResponse {
  rejections: string[];
}

export type ListConfiguredGroupsRequest = Record<string, never>;

export interface ListConfiguredGroupsResponse {
  groupIds: string[];
}

export interface AdminAlterConfigsRequest {
  scope: AdminConfigScope;
  name: string;
  set: Record<string, string>;
  delete: string[];
  validateOnly: boolean;
  plannedOn: string;
}

export interface AdminAlterConfigsResponse {
  error?: KafkaError;
}

export interface AdminElectLeadersRequest {
  topic: string;
  partitions: number[];
  unclean: boolean;
}

export interface AdminElectLeadersResponse {
  elections: AdminElection[];
}

export interface AdminElection {
  topic: string;
  partition: number;
  error?: KafkaError;
}

export interface AdminRecoverPartitionsRequest {
  partitions: PartitionRecovery[];
}

export interface PartitionRecovery {
  topic: string;
  partition: number;
  partitionEpoch: number;
  leader: number;
}

export interface AdminRecoverPartitionsResponse {
  results: KafkaError[];
}

export type ListBrokersRequest = Record<string, never>;

export interface ListBrokersResponse {
  brokers: BrokerNode[];
}

export interface CheckRestartRequest {
  brokerId: number;
}

export interface CheckRestartResponse {
  safe: boolean;
  summary: string;
  obstacles: RestartObstacle[];
}

export interface RestartObstacle {
  topic: string;
  partitions: number[];
  effect: string;
}

export interface ShutdownBrokerRequest {
  brokerId: number;
}

export type ShutdownBrokerResponse = Record<string, never>;

export interface AdminUnregisterBrokerRequest {
  brokerId: number;
}

export interface AdminUnregisterBrokerResponse {
  error?: KafkaError;
}

export interface DescribeBrokerRequest {
  brokerId: number;
  sizesOf: AssignedTopic[];
}

export interface DescribeBrokerResponse {
  broker?: BrokerNode;
  logDirectories: BrokerLogDirectory[];
  aside: AsideReplica[];
  sizes: ReplicaSize[];
  integrity?: BrokerIntegrity;
}

export interface BrokerIntegrity {
  brokerId: number;
  damaged: DamagedOffsets[];
  damagedRanges: number;
  repairs: string;
  scrubberEnabled: boolean;
  lastPassAgeMs?: string;
  replicasScrubbed: number;
  replicasToScrub: number;
  keptJournalFiles: string[];
  divergedStrays: string[];
}

export type DamageState = "DAMAGE_STATE_UNSPECIFIED" | "DAMAGE_STATE_SKIPPED" | "DAMAGE_STATE_REPAIRING" | "DAMAGE_STATE_WAITING" | "DAMAGE_STATE_NO_INTACT_COPY";

export interface DamagedOffsets {
  topic: string;
  partition: number;
  startOffset: string;
  endOffset: string;
  cause: string;
  state: DamageState;
  waitingFor: string;
}

export interface VerifyReplicaRequest {
  brokerId: number;
  topicId: string;
  partition: number;
  startOffset: string;
  endOffset: string;
  listRecords: boolean;
}

export interface RecordHashes {
  offsets: string[];
  hashes: string[];
}

export interface VerifyReplicaResponse {
  nextOffset?: string;
  bytes: string;
  digest: string;
  localStartOffset: string;
  comparableFrom: string;
  highWatermark: string;
  logEndOffset: string;
  damaged: DamagedOffsets[];
  repairs: string;
  records?: RecordHashes;
}

export interface SkipDamagedRecordsRequest {
  topicId: string;
  partition: number;
  startOffset: string;
  endOffset: string;
  force: boolean;
  commitProducerIds: string[];
  abortProducerIds: string[];
}

export interface SkipDamagedRecordsResponse {
  skipped: DamagedOffsets[];
}

export interface ReplicaSize {
  topic: string;
  partition: number;
  sizeBytes: string;
  logStartOffset?: string;
  logEndOffset?: string;
  lastEpoch?: number;
  lacksRoom: boolean;
  copies: ReplicaCopyReport[];
  logDirectory: string;
}

export interface ReplicaCopyReport {
  to: number;
  progress?: ReplicaCopyProgress;
  limit?: ReplicaCopyLimit;
  hasWaited: boolean;
}

export interface ReplicaCopyProgress {
  backlogBytes: string;
  gainBytesPerSecond: number;
  writeBytesPerSecond: number;
  hasStalled: boolean;
}

export interface ReplicaCopyLimit {
  key: string;
  bytesPerSecond: string;
}

export interface BrokerLogDirectory {
  path: string;
  offline: string;
  replicas: number;
  replicaBytes: string;
  totalBytes: string;
  usableBytes: string;
  full: string;
}

export interface AsideReplica {
  name: string;
  path: string;
  topic: string;
  partition?: number;
  topicId: string;
  sizeBytes: string;
  sinceMs: string;
  reason: string;
  explanation: string;
}

export interface AdminAlterReassignmentsRequest {
  partitions: PartitionTarget[];
  allowReplicationFactorChange: boolean;
}

export interface PartitionTarget {
  topic: string;
  partition: number;
  replicas: number[];
  replicationFactor?: number;
  unpin: boolean;
}

export interface AdminAlterReassignmentsResponse {
  results: KafkaError[];
}

export interface ListReassignmentsRequest {
  topics: string[];
}

export interface ListReassignmentsResponse {
  reassignments: Reassignment[];
}

export interface Reassignment {
  topic: string;
  partition: number;
  target: number[];
  adding: number[];
  removing: number[];
  leaderBytes?: string;
  copiedBytes?: string;
  lackRoom: number[];
  gainBytesPerSecond?: number;
  secondsLeft?: string;
  growsToDefaultFactor: boolean;
}

export interface AdminDrainBrokerRequest {
  brokerId: number;
  resume: boolean;
}

export interface AdminDrainBrokerResponse {
  error?: KafkaError;
}

export type AdminDescribeBalanceRequest = Record<string, never>;

export interface AdminDescribeBalanceResponse {
  balance?: Balance;
}

export interface Balance {
  absent: AbsentBroker[];
  drained: number[];
  moves: BalanceMove[];
  stuck: StuckReplica[];
  unregistered: number[];
  pinnedPartitions: string;
}

export interface AbsentBroker {
  brokerId: number;
  forMs: string;
  recoveryInMs?: string;
}

export interface BalanceMove {
  topic: string;
  partition: number;
  from: number[];
  to: number[];
  reason: string;
  lackRoom: number[];
}

export interface StuckReplica {
  topic: string;
  partition: number;
  brokerId: number;
  why: string;
  nextStep: string;
}

export interface RemoveAsideReplicaRequest {
  brokerId: number;
  name: string;
}

export interface RemoveAsideReplicaResponse {
  removed?: AsideReplica;
}

export interface ListGroupsRequest {
  states: string[];
  types: string[];
}

export interface ListGroupsResponse {
  groups: GroupSummary[];
  unavailable: string[];
}

export interface GroupSummary {
  groupId: string;
  state: string;
  protocolType: string;
  coordinator: number;
  groupType: string;
  note: string;
}

export interface DescribeGroupRequest {
  groupId: string;
}

export interface DescribeGroupResponse {
  error?: KafkaError;
  groupId: string;
  state: string;
  protocolType: string;
  protocol: string;
  coordinator: number;
  members: GroupMember[];
  offsets: GroupOffset[];
  groupType: string;
  groupEpoch?: number;
  assignmentEpoch?: number;
  subtopologies: GroupSubtopology[];
  pause?: GroupPause;
  pauseRefusal: string;
  deletionWarning: string;
}

export interface GroupPause {
  allTopics: boolean;
  topics: string[];
  readingMembers: number;
}

export interface PauseGroupRequest {
  groupId: string;
  topics: string[];
  resume: boolean;
  execute: boolean;
}

export interface PauseGroupResponse {
  error?: KafkaError;
  pause?: GroupPause;
  warnings: string[];
}

export interface GroupSubtopology {
  id: string;
  sourceTopics: string[];
  repartitionSourceTopics: string[];
  repartitionSinkTopics: string[];
  changelogTopics: string[];
}

export interface AssignedTasks {
  subtopology: string;
  partitions: number[];
}

export interface GroupMember {
  memberId: string;
  instanceId: string;
  clientId: string;
  clientHost: string;
  assignment: AssignedTopic[];
  targetAssignment: AssignedTopic[];
  memberEpoch?: number;
  memberType: string;
  subscribedTopics: string[];
  subscribedRegex: string;
  processId: string;
  activeTasks: AssignedTasks[];
  standbyTasks: AssignedTasks[];
}

export interface AssignedTopic {
  topic: string;
  partitions: number[];
}

export interface GroupOffset {
  topic: string;
  partition: number;
  committedOffset?: string;
  endOffset?: string;
  lag?: string;
  metadata: string;
  memberId: string;
  delivery?: ShareDelivery;
  awaitingRedrive: string;
}

export interface ShareDelivery {
  acquired: string;
  available: string;
  archiving: string;
  full: boolean;
  oldestOffset: string;
  oldestState: string;
  oldestDeliveryCount: number;
  oldestMemberId: string;
  oldestLockRemainingMs: string;
  deadLetterError: string;
  waiting: string;
  oldestRetryInMs: string;
}

export interface EmptyTopicRequest {
  topic: string;
  topicId: string;
}

export interface EmptyTopicResponse {
  partitions: EmptiedPartition[];
}

export interface EmptiedPartition {
  partition: number;
  startOffset: string;
  error?: KafkaError;
}

export interface DescribeActivityRequest {
  topic: string;
}

export interface DescribeActivityResponse {
  samples: ActivitySample[];
  groups: TopicConsumerGroup[];
  unavailable: string[];
}

export interface ActivitySample {
  timestampMs: string;
  recordsInPerSecond: number;
  bytesInPerSecond: number;
  bytesOutPerSecond: number;
  lagRecords: string;
}

export interface TopicConsumerGroup {
  groupId: string;
  partitions: number;
  lagRecords: string;
  lagSeconds: number;
}

export interface DescribeGroupLagRequest {
  groupId: string;
  refresh: boolean;
}

export interface DescribeManyGroupsRequest {
  groupIds: string[];
  includeLag: boolean;
  refresh: boolean;
  refreshAllCoordinators: boolean;
}

export interface DescribeManyGroupsResponse {
  groups: GroupWithLag[];
}

export interface GroupWithLag {
  group?: DescribeGroupResponse;
  lag?: DescribeGroupLagResponse;
}

export type LagTrend = "TREND_UNKNOWN" | "CATCHING_UP" | "STEADY" | "FALLING_BEHIND" | "STUCK";

export interface DescribeGroupLagResponse {
  error?: KafkaError;
  groupId: string;
  trend: LagTrend;
  samples: LagSample[];
  partitions: PartitionLag[];
  diagnosis?: LagDiagnosis;
  unprocessed: UnprocessedRecords[];
  usualWaitSeconds: number;
  headline?: LagHeadline;
}

export interface LagHeadline {
  text: string;
  needsAttention: boolean;
  keepsUp: boolean;
}

export interface UnprocessedRecords {
  reason: string;
  topic: string;
  records: string;
  explanation: string;
  nextStep: string;
}

export type LagCause = "CAUSE_UNKNOWN" | "NO_MEMBER" | "STUCK_PARTITION" | "REBALANCES" | "OPEN_TRANSACTION" | "QUOTA" | "HOT_PARTITION" | "TOO_SLOW" | "PAUSED";

export interface LagDiagnosis {
  cause: LagCause;
  title: string;
  explanation: string;
  nextStep: string;
  topic: string;
  partition: number;
  offset: string;
  suggestsSkip: boolean;
  status: string;
}

export type ListGroupLagRequest = Record<string, never>;

export interface ListGroupLagResponse {
  groups: GroupLagSummary[];
  unavailable: string[];
}

export interface GroupLagSummary {
  groupId: string;
  members: number;
  topics: string[];
  records: string;
  seconds: number;
  trend: LagTrend;
  diagnosis?: LagDiagnosis;
  unprocessed: UnprocessedRecords[];
  headline?: LagHeadline;
}

export interface LagSample {
  timestampMs: string;
  records: string;
  seconds: number;
  caughtUp: boolean;
}

export interface PartitionLag {
  topic: string;
  partition: number;
  records: string;
  seconds: number;
  unmovedSeconds: number;
  expired: string;
  givenUp: string;
  leftOver: boolean;
}

export interface AdminDeleteGroupsRequest {
  groupIds: string[];
}

export interface AdminDeleteGroupsResponse {
  groups: AdminGroupResult[];
}

export interface AdminGroupResult {
  groupId: string;
  error?: KafkaError;
}

export interface DeleteGroupOffsetsRequest {
  groupId: string;
  topic: string;
}

export interface DeleteGroupOffsetsResponse {
  error?: KafkaError;
}

export interface ResetGroupOffsetsRequest {
  groupId: string;
  topics: AssignedTopic[];
  earliest?: EarliestOffset;
  latest?: LatestOffset;
  offset?: string;
  timestampMs?: string;
  shiftBy?: string;
  durationMs?: string;
  plan?: ResetPlan;
  execute: boolean;
  readCommitted: boolean;
  removeMembers: boolean;
}

export type EarliestOffset = Record<string, never>;

export type LatestOffset = Record<string, never>;

export interface ResetGroupOffsetsResponse {
  error?: KafkaError;
  offsets: ResetOffset[];
  members: number;
  plan?: ResetPlan;
  refusal: string;
  warnings: string[];
}

export interface ResetPlan {
  offsets: ResetOffset[];
  topicIds: Record<string, string>;
}

export interface ResetOffset {
  topic: string;
  partition: number;
  before?: string;
  after?: string;
  error?: KafkaError;
}

export interface SkipRecordRequest {
  groupId: string;
  topic: string;
  partition: number;
  offset?: string;
  execute: boolean;
  removeMembers: boolean;
}

export interface SkipRecordResponse {
  error?: KafkaError;
  offset: string;
  deadLetter: boolean;
  members: number;
  warnings: string[];
  nextCommittedOffset?: string;
}

export interface RedriveGivenUpRequest {
  groupId: string;
  topic: string;
  partition: number;
  offset?: string;
  execute: boolean;
  again: boolean;
}

export interface RedriveGivenUpResponse {
  error?: KafkaError;
  records: string;
  firstOffset?: string;
  lastOffset?: string;
  mergedRecords: string;
  mergedOtherOffsets: string;
}

export interface AdminListOffsetsRequest {
  queries: OffsetQuery[];
}

export interface OffsetQuery {
  topic: string;
  partition: number;
  earliest?: EarliestOffset;
  latest?: LatestOffset;
  timestampMs?: string;
  deliverableEnd?: LatestOffset;
  firstUncommittedFrom?: string;
  readCommitted: boolean;
  firstRecordFrom?: string;
}

export interface AdminListOffsetsResponse {
  answers: OffsetAnswer[];
}

export interface OffsetAnswer {
  topic: string;
  partition: number;
  offset?: string;
  error?: KafkaError;
  timestampMs?: string;
}

export type AdminDescribeQuorumRequest = Record<string, never>;

export interface AdminDescribeQuorumResponse {
  leaderId: number;
  leaderEpoch: number;
  highWatermark: string;
  voters: QuorumReplica[];
  observers: QuorumReplica[];
  duplicateBrokers: DuplicateBroker[];
}

export interface DuplicateBroker {
  brokerId: number;
  address: string;
}

export interface QuorumReplica {
  nodeId: number;
  directoryId: string;
  address: string;
  logEndOffset: string;
  lag: string;
  lastSeenAgoMs?: string;
}

export interface AddControllerRequest {
  address: string;
  timeoutMs?: number;
}

export interface AddControllerResponse {
  error?: KafkaError;
  nodeId?: number;
  directoryId: string;
}

export interface RemoveControllerRequest {
  nodeId: number;
  directoryId: string;
}

export interface RemoveControllerResponse {
  error?: KafkaError;
}

export type DescribeFeaturesRequest = Record<string, never>;

export interface DescribeFeaturesResponse {
  features: FeatureLevel[];
}

export interface FeatureLevel {
  name: string;
  finalizedLevel: number;
  minSupportedLevel: number;
  maxSupportedLevel: number;
}

export interface AdminUpdateFeaturesRequest {
  levels: WantedLevel[];
  validateOnly: boolean;
  allowDowngrade: boolean;
}

export interface WantedLevel {
  name: string;
  level: number;
}

export interface AdminUpdateFeaturesResponse {
  error?: KafkaError;
  features: UpdatedFeature[];
}

export interface UpdatedFeature {
  name: string;
  error?: KafkaError;
}

export interface ListTransactionsRequest {
  states: string[];
  producerIds: string[];
}

export interface ListTransactionsResponse {
  transactions: TransactionSummary[];
  unavailable: string[];
}

export interface TransactionSummary {
  transactionalId: string;
  coordinator: number;
  producerId: string;
  state: string;
  openMs?: string;
  partitions: AssignedTopic[];
}

export interface DescribeTransactionRequest {
  transactionalId: string;
}

export interface DescribeTransactionResponse {
  error?: KafkaError;
  transactionalId: string;
  coordinator: number;
  producerId: string;
  producerEpoch: number;
  state: string;
  timeoutMs: number;
  startedMs?: string;
  partitions: AssignedTopic[];
}

export interface FindHangingTransactionsRequest {
  topic: string;
  minOpenMs?: string;
}

export interface FindHangingTransactionsResponse {
  transactions: HangingTransaction[];
  unavailable: string[];
}

export interface HangingTransaction {
  topic: string;
  partition: number;
  leader: number;
  firstOffset: string;
  producerId: string;
  producerEpoch: number;
  lastTimestampMs: string;
  openMs: string;
}

export interface AbortTransactionRequest {
  transactionalId?: string;
  hanging?: TransactionInPartition;
  startedMs?: string;
}

export interface TransactionInPartition {
  topic: string;
  partition: number;
  firstOffset: string;
}

export interface AbortTransactionResponse {
  error?: KafkaError;
}

export interface AdminAcl {
  resourceType: string;
  patternType: string;
  resourceName: string;
  principal: string;
  host: string;
  operation: string;
  permission: string;
}

export interface AdminAclFilter {
  resourceType: string;
  patternType: string;
  resourceName: string;
  principal: string;
  host: string;
  operation: string;
  permission: string;
}

export interface ListAclsRequest {
  filter?: AdminAclFilter;
}

export interface ListAclsResponse {
  error?: KafkaError;
  acls: AdminAcl[];
  groupAclsApply: boolean;
}

export interface AddAclsRequest {
  acls: AdminAcl[];
}

export interface AddAclsResponse {
  error?: KafkaError;
  results: KafkaError[];
  groupAclsApply: boolean;
}

export interface RemoveAclsRequest {
  filter?: AdminAclFilter;
}

export interface RemoveAclsResponse {
  error?: KafkaError;
  removed: AdminAcl[];
}

export interface ExplainAccessRequest {
  principal: string;
  host: string;
  operation: string;
  resourceType: string;
  resourceName: string;
  groups: string[];
  unknownGroups: boolean;
}

export interface ExplainAccessResponse {
  error?: KafkaError;
  allowed: boolean;
  reason: string;
  acl?: AdminAcl;
  groupAclsApply: boolean;
}

export type ListUsersRequest = Record<string, never>;

export interface ListUsersResponse {
  users: ScramUser[];
}

export interface ScramUser {
  name: string;
  logins: ScramLogin[];
}

export interface ScramLogin {
  mechanism: string;
  iterations: number;
  salt: string;
}

export interface SetPasswordRequest {
  user: string;
  keys: ScramKeys[];
  keepOtherMechanisms: boolean;
  keysWithStoredSalts: ScramKeys[];
}

export interface ScramKeys {
  mechanism: string;
  salt: string;
  iterations: number;
  storedKey: string;
  serverKey: string;
}

export interface SetPasswordResponse {
  error?: KafkaError;
}

export interface RemoveUserRequest {
  user: string;
  mechanisms: string[];
  isRepeated: boolean;
}

export interface RemoveUserResponse {
  error?: KafkaError;
}

export interface ListQuotasRequest {
  entity?: QuotaEntity;
}

export interface ListQuotasResponse {
  quotas: AdminQuotas[];
}

export interface AdminQuotas {
  entity?: QuotaEntity;
  values: Record<string, number>;
}

export interface AlterQuotasRequest {
  entity?: QuotaEntity;
  set: Record<string, number>;
  remove: string[];
  validateOnly: boolean;
}

export interface AlterQuotasResponse {
  error?: KafkaError;
}

export interface DescribeTieringRequest {
  topic: string;
}

export interface DescribeTieringResponse {
  brokers: TieringBroker[];
  topics: TieredTopicStatus[];
  pendingPurges: number;
  unavailable: string[];
  allowsMirrors: boolean;
  conflicts: TierConflict[];
}

export interface TierConflict {
  topic: string;
  partition: number;
  storedEndOffset?: string;
  divergingOffset: string;
  logEndOffset: string;
}

export interface TieringBroker {
  brokerId: number;
  url: string;
  error: string;
  unknownObjects: string[];
  damagedObject: string;
  ownershipDoubt: string;
  staleBackup: string;
  isSuperseded?: boolean;
  awaitingClaimBytes: string;
}

export interface TieredTopicStatus {
  name: string;
  usage?: TierUsage;
  partitions: TieredPartitionStatus[];
  hasReadOnlyObjects: boolean;
  offlinePartitions: number[];
}

export interface TierUsage {
  localBytes: string;
  remoteBytes: string;
  uploadLagBytes: string;
  uploadLagMs: string;
  overdueMs: string;
  error: string;
  awaitingClaimBytes: string;
}

export interface TieredPartitionStatus {
  partition: number;
  logStartOffset: string;
  localStartOffset: string;
  tieredEndOffset: string;
  logEndOffset: string;
  usage?: TierUsage;
}

export type ListTierBackupsRequest = Record<string, never>;

export interface ListTierBackupsResponse {
  backups: TierBackup[];
}

export interface TierBackup {
  source: string;
  clusterId: string;
  writtenMs: string;
  isThisCluster: boolean;
  topics: TierBackupTopic[];
  error: string;
  lastWriteMs: string;
  restoredFrom: string[];
  isDrill: boolean;
}

export interface TierBackupTopic {
  name: string;
  partitions: number;
  tiered: boolean;
  deleted: boolean;
  id: string;
  lost: boolean;
  continuedIn: string[];
}

export interface RestoreTopicRequest {
  source: string;
  topic: string;
  newName: string;
  replicationFactor: number;
  deleted: boolean;
  validateOnly: boolean;
  id: string;
  cut: string;
  latest: boolean;
  onlyOnce: boolean;
  ignoreNewerUploads: boolean;
  acceptNewReaders: boolean;
}

export interface RestoreTopicResponse {
  endOffsets: string[];
  remoteBytes: string;
  existed: boolean;
  warnings: string[];
  rolledBackPartitions: number;
  omitted: string[];
}

export interface RestoreAccessRulesRequest {
  source: string;
  again: boolean;
}

export interface RestoreAccessRulesResponse {
  acls: number;
  quotas: number;
  wasFinished: boolean;
}

export interface RestoreGroupOffsetsRequest {
  source: string;
  topics: RestoredTopicEnds[];
  cut: string;
  latest: boolean;
  again: boolean;
}

export interface RestoredTopicEnds {
  topic: string;
  endOffsets: string[];
}

export interface RestoreGroupOffsetsResponse {
  groups: number;
  loweredOffsets: number;
  failures: string[];
  backupError: string;
}

export interface AdoptTieredObjectsRequest {
  topic: string;
  abandonOtherRestores: boolean;
  moreTopics: string[];
  ignoreNewerUploads: boolean;
}

export interface AdoptTieredObjectsResponse {
  stoppedRestores: string[];
  moreTopics: number;
}

export type ClusterStatePart = "CLUSTER_STATE_PART_UNSPECIFIED" | "CLUSTER_STATE_PART_SETTINGS" | "CLUSTER_STATE_PART_USERS" | "CLUSTER_STATE_PART_SCHEMAS";

export interface RestoreClusterStateRequest {
  source: string;
  part: ClusterStatePart;
  again: boolean;
}

export interface RestoreClusterStateResponse {
  restored: number;
  wasFinished: boolean;
}

export interface VerifyTierBackupRequest {
  source: string;
  topicId: string;
  from?: TierVerifyPosition;
  quick: boolean;
  cut: string;
}

export interface TierVerifyPosition {
  partition: number;
  offset: string;
}

export interface VerifyTierBackupResponse {
  problems: string[];
  next?: TierVerifyPosition;
  remoteBytes: string;
  uploadedMs: string;
  cut: string;
  cutMs: string;
  aliveMs: string;
  omitted: string[];
  accessRulesError: string;
  abortsTransactions: boolean;
  differences: string[];
}

export interface UploadTierBackupRequest {
  topics: string[];
  pending: PendingUpload[];
}

export interface UploadTierBackupResponse {
  pending: PendingUpload[];
  problems: string[];
}

export interface PendingUpload {
  topic: string;
  partition: number;
  endOffset: string;
}

export type TierClaimMode = "TIER_CLAIM_MODE_UNSPECIFIED" | "TIER_CLAIM_MODE_KEEP_UPLOADS" | "TIER_CLAIM_MODE_DISCARD_UPLOADS" | "TIER_CLAIM_MODE_REPLACE_STORE";

export interface ClaimTierStoreRequest {
  mode: TierClaimMode;
}

export type ClaimTierStoreResponse = Record<string, never>;

export interface ListClientsRequest {
  onlyFetchThrottled: boolean;
  turnedAway: boolean;
  selector?: ClientSelector;
  includeRecent: boolean;
  grouping: ClientGrouping;
}

export interface ClientSelector {
  topic: string;
  user: string;
  clientId: string;
  host: string;
}

export type ClientGrouping = "BY_CLIENT_AND_BROKER" | "BY_CLIENT" | "BY_USER" | "BY_HOST";

export interface DisconnectClientsRequest {
  selector?: ClientSelector;
  execute: boolean;
}

export interface DisconnectClientsResponse {
  clients: ConnectedClient[];
  unavailable: string[];
  warnings: string[];
}

export interface ClientTopicUse {
  topic: string;
  bytesInPerSecond: number;
  bytesOutPerSecond: number;
  bytesIn: string;
  bytesOut: string;
  writtenSecondsAgo?: number;
  readSecondsAgo?: number;
}

export interface ListClientsResponse {
  clients: ConnectedClient[];
  unavailable: string[];
  rememberedSeconds?: number;
  writers: string;
  readers: string;
}

export interface ConnectedClient {
  brokerId: number;
  clientId: string;
  host: string;
  principal: string;
  software: string;
  connections: number;
  connectedSeconds: number;
  fetchThrottled: boolean;
  turnedAwaySecondsAgo?: number;
  topics: ClientTopicUse[];
  hasMoreTopics: boolean;
  total?: ClientTopicUse;
  throttled: boolean;
  usesHttp: boolean;
}

export type ListMovingClientsRequest = Record<string, never>;

export interface ListMovingClientsResponse {
  clients: MovingClient[];
}

export interface MovingClient {
  sourceHash: string;
  principalHash: string;
  role: ClientRole;
  secondsLeft: string;
}

export type ClientRole = "CLIENT_ROLE_IDLE" | "CLIENT_ROLE_TOOL" | "CLIENT_ROLE_APPLICATION" | "CLIENT_ROLE_EMBEDDED_ADMIN" | "CLIENT_ROLE_LACKS_ACKS";

export interface DescribePermissionsRequest {
  topic: string;
  groupId: string;
  includeAccount: boolean;
}

export interface DescribePermissionsResponse {
  cluster: string[];
  topic: string[];
  group: string[];
  account?: CallerAccount;
  connectors: boolean;
}

export interface CallerAccount {
  principal: string;
  groups: string[];
  unknownGroups: boolean;
  hasAuthorizer: boolean;
  superUser: boolean;
  allowEveryoneIfNoAcl: boolean;
  acls: AdminAcl[];
  hasOmittedAcls: boolean;
  displayName: string;
  mechanism: string;
}

export interface RecordsMethods {
  Produce: { request: ProduceRequest; response: ProduceResponse; kind: "single" };
  Fetch: { request: FetchRequest; response: FetchResponse; kind: "stream" };
  Search: { request: SearchRequest; response: SearchResponse; kind: "stream" };
  Find: { request: FindRequest; response: FindResponse; kind: "stream" };
  Resend: { request: ResendRequest; response: ResendResponse; kind: "single" };
  DescribeDestination: { request: DescribeDestinationRequest; response: DescribeDestinationResponse; kind: "single" };
  Redrive: { request: RedriveRequest; response: RedriveResponse; kind: "single" };
  RedriveWithOptions: { request: RedriveWithOptionsRequest; response: RedriveResponse; kind: "single" };
  DiscardDeadLetters: { request: RedriveWithOptionsRequest; response: RedriveResponse; kind: "single" };
  Commit: { request: CommitRequest; response: CommitResponse; kind: "single" };
  Committed: { request: CommittedRequest; response: CommittedResponse; kind: "single" };
}

export type Acks = "ACKS_ALL" | "ACKS_LEADER" | "ACKS_NONE";

export type Compression = "COMPRESSION_NONE" | "COMPRESSION_GZIP" | "COMPRESSION_SNAPPY" | "COMPRESSION_LZ4" | "COMPRESSION_ZSTD";

export interface RecordHeader {
  key: string;
  value?: string;
}

export interface NewRecord {
  key?: string;
  value?: string;
  headers: RecordHeader[];
  timestampMs?: string;
  partition?: number;
}

export interface ProduceRequest {
  topic: string;
  records: NewRecord[];
  acks: Acks;
  compression: Compression;
  timeoutMs?: number;
}

export interface ProduceResponse {
  records: ProducedRecord[];
  failed: number;
}

export interface ProducedRecord {
  partition: number;
  offset: string;
  timestampMs: string;
  error?: KafkaError;
}

export interface ProduceManyResponse {
  records: string;
  partitions: ProducedPartition[];
}

export interface ProducedPartition {
  topic: string;
  partition: number;
  records: string;
  firstOffset: string;
  lastOffset: string;
}

export interface ProduceProgress {
  messages: string;
  records: string;
}

export type IsolationLevel = "READ_UNCOMMITTED" | "READ_COMMITTED";

export interface FetchRequest {
  topic: string;
  partitions: FetchPartition[];
  earliest?: EarliestOffset;
  latest?: LatestOffset;
  offset?: string;
  timestampMs?: string;
  stopAtEnd: boolean;
  isolation: IsolationLevel;
  maxBytes?: number;
  cutToBytes?: number;
  filter: string;
  decode: boolean;
  partitionList: string;
  newestRecords?: number;
}

export interface FetchPartition {
  partition: number;
  earliest?: EarliestOffset;
  latest?: LatestOffset;
  offset?: string;
  timestampMs?: string;
}

export interface FetchResponse {
  partition: number;
  records: FetchedRecord[];
  nextOffset: string;
  leaderEpoch: number;
  highWatermark: string;
  filterHints: string[];
  skippedOffsets: string;
}

export interface FetchedRecord {
  offset: string;
  timestampMs: string;
  key?: string;
  value?: string;
  headers: RecordHeader[];
  keyBytes?: number;
  valueBytes?: number;
  headersLeftOut: number;
  decodedKey?: DecodedPayload;
  decodedValue?: DecodedPayload;
  display?: RecordDisplay;
  outcome: RecordOutcome;
  binaryHeaderKeys: string[];
}

export type RecordOutcome = "RECORD_OUTCOME_COMMITTED" | "RECORD_OUTCOME_ABORTED" | "RECORD_OUTCOME_UNKNOWN";

export interface RecordDisplay {
  key: DisplayFormat;
  value: DisplayFormat;
  headers: DisplayFormat[];
  keyTimes: Record<string, string>;
  valueTimes: Record<string, string>;
}

export type DisplayFormat = "DISPLAY_FORMAT_BYTES" | "DISPLAY_FORMAT_TEXT" | "DISPLAY_FORMAT_JSON" | "DISPLAY_FORMAT_INTEGER";

export interface DecodedPayload {
  schemaId: number;
  schemaType: string;
  subject: string;
  version: number;
  json: string;
  jsonBytes?: number;
  error: string;
  messageName: string;
  unframed?: boolean;
}

export interface SearchRequest {
  topic: string;
  ranges: SearchRange[];
  fromTimestampMs?: string;
  untilTimestampMs?: string;
  order: SearchOrder;
  filter: string;
  limit?: number;
  cutToBytes?: number;
  isolation: IsolationLevel;
  decode: boolean;
  partitionList: string;
  fromOffset: string;
}

export type SearchOrder = "NEWEST_FIRST" | "OLDEST_FIRST";

export interface SearchRange {
  partition: number;
  fromOffset?: string;
  untilOffset?: string;
}

export interface SearchResponse {
  records: FoundRecord[];
  progress?: SearchProgress;
  filterHints: string[];
  topicId: string;
}

export interface FoundRecord {
  partition: number;
  record?: FetchedRecord;
  topic: string;
}

export interface SearchProgress {
  scanned: string;
  total: string;
  scannedBytes: string;
  found: string;
  remaining: SearchRange[];
  end: SearchEnd;
  unreadableBatches: string;
}

export type SearchEnd = "SEARCHING" | "ALL_SEARCHED" | "LIMIT_REACHED" | "BUDGET_SPENT";

export interface FindRequest {
  topics: string[];
  ranges: TopicRanges[];
  partitionList: string;
  fromOffset: string;
  fromTimestampMs?: string;
  untilTimestampMs?: string;
  filter: string;
  newestFirst: boolean;
  limit?: string;
  cutToBytes?: number;
  includeUncommitted: boolean;
  raw: boolean;
  countBy: string;
  exportFormat: ExportFormat;
}

export type ExportFormat = "EXPORT_FORMAT_NONE" | "EXPORT_FORMAT_JSON_LINES" | "EXPORT_FORMAT_CSV";

export interface TopicRanges {
  topic: string;
  topicId: string;
  ranges: SearchRange[];
}

export interface FindResponse {
  records: FoundRecord[];
  text: string;
  progress?: FindProgress;
  counts?: RecordCounts;
}

export interface FindProgress {
  scanned: string;
  total: string;
  scannedBytes: string;
  found: string;
  remaining: TopicRanges[];
  end: SearchEnd;
  omissions: string[];
  notes: string[];
  topics: number;
  waiting: string;
}

export interface RecordCounts {
  rows: ValueCount[];
  records: string;
  distinct?: string;
  maxUnlisted: string;
}

export interface ValueCount {
  value?: string;
  count: string;
  maxError: string;
  filter: string;
  partition: string;
}

export interface ResendRequest {
  topic: string;
  partition: number;
  offset: string;
  toTopic: string;
  toPartition?: number;
  withoutHeaders: string[];
  topicId: string;
}

export interface ResendResponse {
  partition: number;
  offset: string;
  timestampMs: string;
}

export interface DescribeDestinationRequest {
  topic: string;
  includeKeyHash: boolean;
}

export interface DescribeDestinationResponse {
  keyHash: KeyHash;
  retentionMs?: string;
}

export type KeyHash = "KEY_HASH_UNKNOWN" | "KEY_HASH_MURMUR2" | "KEY_HASH_CRC32" | "KEY_HASH_MIXED" | "KEY_HASH_FNV1A";

export interface RedriveRequest {
  topic: string;
  ranges: SearchRange[];
  execute: boolean;
  again: boolean;
}

export interface RedriveWithOptionsRequest {
  redrive?: RedriveRequest;
  filter: string;
  toTopic: string;
  overwrite: boolean;
}

export interface RedriveResponse {
  records: RedrivenRecord[];
  remaining: SearchRange[];
  handledBefore: string;
  error: string;
  unmatched: string;
  filteredWithoutContent: string;
  ranges: SearchRange[];
  warnings: string[];
}

export interface RedrivenRecord {
  partition: number;
  offset: string;
  toTopic: string;
  toPartition: number;
  toOffset?: string;
  fromCopy: boolean;
  problem: string;
}

export interface CommitRequest {
  groupId: string;
  offsets: OffsetToCommit[];
  expectedMetadata?: string;
}

export interface OffsetToCommit {
  topic: string;
  partition: number;
  offset: string;
  leaderEpoch?: number;
  metadata: string;
}

export interface CommitResponse {
  offsets: CommitResult[];
}

export interface CommitResult {
  topic: string;
  partition: number;
  error?: KafkaError;
}

export interface CommittedRequest {
  groupId: string;
  topics: AssignedTopic[];
}

export interface CommittedResponse {
  offsets: CommittedOffset[];
}

export interface CommittedOffset {
  topic: string;
  partition: number;
  offset?: string;
  leaderEpoch?: number;
  metadata: string;
}
