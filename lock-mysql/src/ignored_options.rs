//! The URL options of other drivers that are accepted and ignored, since they concern only an application's own
//! connections. An option that several drivers have is listed once.
//!
//! Do not list an option that selects a server or a database, or that requests a protection which this client lacks,
//! such as a trust store, a TLS version or a pinned key. Such an option must remain an error.
use lock_core::Settings;

/// The options of mysql_async, mysql, sqlx and Prisma.
const RUST: &str = "abs_conn_ttl abs_conn_ttl_jitter charset check_health client_found_rows collation compress \
    compression conn_ttl connection_limit deprecate_eof disable_tls_resumption inactive_connection_ttl \
    max_allowed_packet max_connection_lifetime max_idle_connection_lifetime pool_max pool_min pool_timeout \
    prefer_socket reset_connection secure_auth socket_timeout statement-cache-capacity statement_cache_size \
    stmt_cache_size tcp_connect_timeout_ms tcp_keepalive tcp_keepalive_probe_count tcp_keepalive_probe_interval_secs \
    tcp_keepalive_time_ms tcp_nodelay tcp_user_timeout_ms time-zone timezone ttl_check_interval wait_timeout";

/// The options of go-sql-driver, and the system variables that its URLs commonly set.
const GO: &str = "allowAllFiles allowFallbackToPlaintext allowNativePasswords allowOldPasswords autocommit \
    checkConnLiveness clientFoundRows columnsWithAlias connectionAttributes interpolateParams loc maxAllowedPacket \
    multiStatements parseTime readTimeout rejectReadOnly sql_mode time_zone timeout timeTruncate transaction_isolation \
    tx_isolation writeTimeout";

/// The options of Rails and mysql2.
const RUBY: &str = "automatic_close checkout_timeout database_tasks encoding idle_timeout init_command keepalive \
    local_infile max_age max_connections max_threads migrations_paths min_connections min_threads pool pool_jitter \
    prepared_statements query_cache read_timeout reaping_frequency reconnect schema_cache_path schema_dump \
    schema_format seeds strict use_metadata_table write_timeout";

/// The options of Django, PyMySQL, mysqlclient, Connector/Python and Doctrine.
const PYTHON_AND_PHP: &str = "allow_local_infile allow_local_infile_in_path atomic_requests auth_plugin binary_prefix \
    buffered conn_health_checks conn_max_age connection_timeout consume_results defer_connect get_warnings \
    local_infile_dir multi_statements persistent pool_name pool_reset_session pool_size program_name raise_on_warnings \
    raw serverVersion use_pure use_unicode";

/// The options of mysql2 for Node.js.
const NODE: &str = "bigNumberStrings charsetNumber connectAttributes connectionLimit dateStrings debug decimalNumbers \
    disableEval enableKeepAlive gracefulEnd idleTimeout insecureAuth jsonStrings keepAliveInitialDelay maxIdle \
    maxPreparedStatements multipleStatements namedPlaceholders nestTables queueLimit resetOnRelease rowsAsArray \
    stringifyObjects supportBigNumbers trace typeCast waitForConnections";

/// The options of Connector/J and MariaDB's JDBC driver.
const JDBC: &str = "allowLoadLocalInfile allowLoadLocalInfileInPath allowLocalInfile allowMultiQueries allowNanAndInf \
    allowPublicKeyRetrieval allowUrlInLocalInfile alwaysSendSetIsolation autoClosePStmtStreams \
    autoGenerateTestcaseScript autoReconnect autoReconnectForPools autoSlowLog blankTableNameMeta blobsAreStrings \
    blobSendChunkSize cacheCallableStmts cacheCodecs cacheDefaultTimeZone cachePrepStmts cacheResultSetMetadata \
    cacheServerConfiguration callableStmtCacheSize characterEncoding characterSetResults clobberStreamingResults \
    clobCharacterEncoding compensateOnDuplicateKeyUpdateCounts connectionCollation connectionTimeZone connectTimeout \
    continueBatchOnError createDatabaseIfNotExist customCharsetMapping databaseTerm defaultFetchSize \
    detectCustomCollations disablePipeline disconnectOnExpiredPasswords dontCheckOnDuplicateKeyUpdateInSQL \
    dontTrackOpenResources dumpQueriesOnException elideSetAutoCommits emptyStringsConvertToZero emulateLocators \
    emulateUnsupportedPstmts enableEscapeProcessing enablePacketDebug enableQueryTimeouts exceptionInterceptors \
    explainSlowQueries failOverReadOnly forceConnectionTimeZoneToSession functionsNeverReturnBlobs gatherPerfMetrics \
    generateSimpleParameterMetadata geometryDefaultType getProceduresReturnsFunctions \
    holdResultsOpenOverStatementClose ignoreNonTxTables includeInnodbStatusInDeadlockExceptions \
    includeThreadDumpInDeadlockExceptions includeThreadNamesAsStatementComment initialTimeout initSql \
    interactiveClient jdbcCompliantTruncation largeRowSizeThreshold locatorFetchBufferSize logger logSlowQueries \
    logXaCommands maintainTimeStats maxByteArrayAsHex maxIdleTime maxPoolSize maxQuerySizeToLog maxReconnects maxRows \
    metadataCacheSize metaExportedKeys minPoolSize netTimeoutForStreamingResults noAccessToProcedureBodies \
    noDatetimeStringSync nullCatalogMeansCurrent nullDatabaseMeansCurrent oldModeNoPrecisionTimestamp openTelemetry \
    overrideSupportsIntegrityEnhancementFacility packetDebugBufferSize padCharsWithSpace pedantic permitNoResults \
    pinGlobalTxToPhysicalConnection poolName poolValidMinDelay populateInsertRowWithDefaultValues prepStmtCacheSize \
    prepStmtCacheSqlLimit preserveInstants processEscapeCodesForPrepStmts profilerEventHandler profileSQL \
    pureLocalDateTime queriesBeforeRetrySource queryInterceptors queryTimeoutKillsConnection \
    readOnlyPropagatesToServer reconnectAtTxEnd registerJmxPool reportMetricsIntervalMillis resultSetSizeThreshold \
    retriesAllDown returnMultiValuesGeneratedIds rewriteBatchedStatements rollbackOnPooledClose \
    scrollTolerantForwardOnly secondsBeforeRetrySource selfDestructOnPingMaxOperations \
    selfDestructOnPingSecondsLifetime sendFractionalSeconds sendFractionalSecondsForTime serverTimezone \
    sessionVariables slowQueryThresholdMillis slowQueryThresholdNanos socketTimeout strictUpdates tcpAbortiveClose \
    tcpKeepAlive tcpKeepCount tcpKeepIdle tcpKeepInterval tcpNoDelay tcpRcvBuf tcpSndBuf tcpTrafficClass tinyInt1isBit \
    traceProtocol trackSessionState transactionIsolation transactionReplay transactionReplaySize \
    transformedBitIsBoolean treatMysqlDatetimeAsTimestamp treatUtilDateAsTimestamp ultraDevHack useAffectedRows \
    useBulkStmts useBulkStmtsForInserts useCatalogTerm useColumnNamesInFindColumn useCompression useConfigs \
    useCursorFetch useHostsInPrivileges useInformationSchema useIpForKillQuery useJDBCCompliantTimezoneShift \
    useLegacyDatetimeCode useLocalSessionState useLocalTransactionState useMysqlMetadata useNanosForElapsedTime \
    useOldAliasMetadataBehavior useOnlyServerErrorMessages useReadAheadInput useResetConnection useServerPrepStmts \
    useStreamLengthsInPrepStmts useUnbufferedInput useUnicode useUsageAdvisor uuidAsString yearIsDateType \
    zeroDateTimeBehavior";

/// Reads each ignored option, so that [`Settings::finish`] does not report it as unknown.
pub(crate) fn accept(settings: &mut Settings<'_>) {
    for names in [RUST, GO, RUBY, PYTHON_AND_PHP, NODE, JDBC] {
        for name in names.split(' ') {
            settings.unlisted(name);
        }
    }
}
