package settings

import (
	"slices"
	"strings"

	"github.com/strata-coord/strata/internal/auth/identity"
)

// zooRule classifies zoo.cfg keys. A key is blocking if problem returns a reason, or if it has no
// rule. Otherwise it is honored if flag or a method of zooFile applies it, and harmless if not.
type zooRule struct {
	keys string // separated by white space; a final * matches any suffix

	flag  string
	value func(string) (string, error) // converts the key's value to the flag's; nil copies it
	when  func(*zooFile) bool          // if not nil, the condition for setting flag

	// problem returns how Strata, with the settings s, would differ from ZooKeeper, and the remedy.
	problem func(s *Member, value string) string
	fatal   bool   // the operator cannot accept the problem
	caveat  string // a warning for a migration, unless there is a problem or the value is false
	// weakens, if not nil, reports whether the problem leaves the member less protected.
	weakens func(s *Member, value string) bool

	// strict makes the wrong case an error, and lets the key set its flag despite a "zookeeper."
	// prefix. It must not be added to keys, because files that have such mistakes must keep working.
	strict bool
	// prefixed lets a key that is not strict set its flag despite a "zookeeper." prefix.
	prefixed bool
	// isSwitch is set if every value but true is accepted, and means false.
	isSwitch bool
	// guards is set if the key determines which clients have access.
	guards bool
}

// zooRules lists the keys of ZooKeeper 3.4 to 3.9. The first rule that matches applies.
var zooRules = []zooRule{
	// Honored by the methods of zooFile.
	{strict: true, keys: `dataDir dynamicConfigFile clientPort clientPortAddress secureClientPort
		secureClientPortAddress admin.enableServer admin.serverPort admin.serverAddress
		ssl.keyStore.location sessionRequireClientSASLAuth enforce.auth.enabled`},
	{strict: true, keys: zooSchemes, weakens: regardless, problem: checkEnforcedSchemes},
	{keys: `server.* quorumListenOnAllIPs ssl.keyStore.password ssl.trustStore.password`},

	// Honored through a flag.
	{strict: true, keys: "tickTime", flag: "tick", value: milliseconds},
	{strict: true, keys: "minSessionTimeout", flag: "min-session-timeout", value: milliseconds},
	{strict: true, keys: "maxSessionTimeout", flag: "max-session-timeout", value: milliseconds},
	{strict: true, keys: "maxClientCnxns", flag: "max-client-connections"},
	{strict: true, keys: "maxCnxns", flag: "max-connections"},
	{strict: true, keys: "jute.maxbuffer", flag: "max-frame", value: integer},
	{strict: true, keys: zooWords, flag: "four-letter-words", value: knownWords},
	{strict: true, keys: "znode.container.checkIntervalMs", flag: "container-check-interval",
		value: milliseconds},
	{strict: true, keys: "enforceQuota", flag: "enforce-quota", value: boolean},
	{strict: true, keys: "reconfigEnabled", flag: "reconfig-enabled", value: boolean, guards: true},
	{strict: true, keys: "admin.snapshot.enabled", flag: "admin-backup", value: boolean},
	{strict: true, keys: "admin.restore.enabled", flag: "admin-restore", value: boolean},
	{strict: true, keys: "client.portUnification", flag: "zk-port-unification", value: boolean,
		guards: true},
	{strict: true, keys: "DigestAuthenticationProvider.superDigest", flag: "super-digest",
		guards: true},
	{keys: "audit.enable", flag: "audit-writes", value: javaBoolean, prefixed: true, isSwitch: true},
	{keys: "DigestAuthenticationProvider.digestAlg", flag: "digest-algorithm", value: knownAlgorithm,
		problem: func(_ *Member, name string) string {
			if _, err := identity.ParseAlgorithm(name); err != nil {
				return err.Error()
			}
			return ""
		}},

	// Honored if a port accepts TLS.
	{strict: true, keys: "ssl.clientAuth", flag: "tls-client-auth", value: lower, when: hasTLS,
		guards: true},
	{strict: true, keys: "ssl.trustStore.location", flag: "tls-ca", when: hasTLS, guards: true},
	{strict: true, keys: "X509AuthenticationProvider.superUser", flag: "x509-super-user",
		when: hasTLS, guards: true},
	{keys: "ssl.keyStore.passwordPath", flag: "tls-key-password-file", when: hasTLS},
	{keys: "ssl.trustStore.passwordPath", flag: "tls-ca-password-file", when: hasTLS},

	// Honored if the flags supply SASL credentials, which ZooKeeper takes from a JVM option.
	{keys: "kerberos.removeHostFromPrincipal", flag: "kerberos-remove-host", value: lowerCaseBoolean,
		when: hasKerberos, problem: needSASL},
	{keys: "kerberos.removeRealmFromPrincipal", flag: "kerberos-remove-realm",
		value: lowerCaseBoolean, when: hasKerberos, problem: needSASL},
	{keys: "security.auth_to_local", flag: "kerberos-auth-to-local", when: hasKerberos,
		problem: needSASL},
	{keys: "sasl.serverconfig", flag: "jaas-section", when: hasKerberos, problem: needSASL},
	{keys: "superUser", flag: "sasl-super-user", when: hasSASL, problem: needSASL},
	{keys: "authProvider.*", problem: checkProvider},

	// Blocking, for some or all values.
	{keys: "group* weight* oraclePath", fatal: true,
		problem: always("only majority quorums are supported: remove the key from the ensemble")},
	{keys: "skipACL", problem: ifValue("yes", "Strata always enforces ACLs: check that all clients have the permissions they need")},
	{keys: "DigestAuthenticationProvider.enabled", weakens: regardless,
		problem: unlessValue("true", "Strata always offers digest authentication")},
	{keys: "SASLAuthenticationProvider.superPassword",
		problem: always(`the password is not read: add the user "super" to --sasl-users, and set --sasl-super-user`)},
	{keys: "superUser.*", problem: always("further super users are not read: pass each as --super-user sasl:NAME")},
	{keys: "letAnySaslUserDoX", problem: always("Strata grants SASL users only what the ACLs allow")},
	{keys: "allowSaslFailedClients",
		problem: ifValue("true", "Strata disconnects a client whose SASL authentication fails")},
	{keys: "ensembleAuthName",
		problem: always("Strata disconnects a client that authenticates with an ensemble name")},
	{keys: "ssl.authProvider", weakens: withClientCertificates,
		problem: unlessValue("x509", "Strata authenticates certificates only with the x509 scheme")},
	{keys: "ssl.context.supplier.class", weakens: withTLS,
		problem: always("Strata cannot load Java classes")},
	{keys: "ssl.crl ssl.ocsp", isSwitch: true, weakens: withClientCertificates,
		problem: checkRevocations, caveat: "Strata does not fetch revocations: keep the lists in --tls-ca up to date"},
	{keys: "ssl.clientHostnameVerification", isSwitch: true, weakens: withClientCertificates,
		problem: checkClientHostnames},
	{keys: "ssl.protocol", weakens: regardless, problem: checkProtocol},
	{keys: "ssl.ciphersuites", weakens: regardless, problem: checkCipherSuites,
		caveat: "Strata uses the default cipher suites of Go"},
	{keys: "ssl.enabledProtocols", problem: func(_ *Member, list string) string {
		if slices.Contains(splitList(list), "TLSv1.2") {
			return ""
		}
		return "Strata always accepts TLS 1.2 and 1.3, and no other version"
	}, weakens: func(s *Member, list string) bool {
		return hasTLS(s.zoo) && slices.Equal(splitList(list), []string{"TLSv1.3"})
	}},
	{keys: "quorum.auth.serverRequireSasl", weakens: regardless, problem: func(s *Member, value string) string {
		authenticates := s.keyFile != "" || s.memberTLS.Cert != "" && !s.memberTLS.Optional
		if authenticates || len(s.join) == 0 || !strings.EqualFold(value, "true") {
			return ""
		}
		return "members would not authenticate each other: set --key-file"
	}},
	{keys: "sslQuorum", isSwitch: true, weakens: regardless, problem: checkQuorumTLS},
	{keys: "admin.forceHttps", isSwitch: true, weakens: regardless, problem: checkAdminTLS},
	{keys: "admin.needClientAuth", isSwitch: true, weakens: regardless, problem: checkAdminClientAuth},

	// Harmless, with a caveat.
	{keys: "localSessionsEnabled", caveat: "local sessions are not on disk, and will expire"},
	{keys: "readonlymode.enabled", caveat: "a server that misses the cutover can serve old data"},
	{keys: "metricsProvider.className", caveat: "Strata serves its metrics at /metrics on --admin-listen"},
	{keys: "admin.commandURL", caveat: "Strata serves the commands at /commands"},

	// Harmless: replication, and authentication between servers, which the cluster key replaces.
	{keys: `initLimit syncLimit connectToLearnerMasterLimit electionAlg electionPortBindRetry peerType
		standaloneEnabled syncEnabled leaderServes cnxTimeout quorumCnxnTimeoutMs tcpKeepAlive
		leaderConnectDelayDuringRetryMs forceSnapshotSync observerMasterPort observerMaster.* observer.*
		leader.* learner.* follower.* fastleader.* multiAddress.* quorum.* ssl.quorum.* portUnification
		sslQuorumReloadCertFiles kerberos.canonicalizeHostNames localSessionsUpgradingEnabled
		forward_learner_requests_to_commit_processor_disabled`},
	// Harmless: storage. A migration reads dataLogDir and extendedTypesEnabled itself.
	{keys: `dataLogDir extendedTypesEnabled emulate353TTLNodes autopurge.* snapCount snapSizeLimitInKb
		snapshot.* snapshotSizeFactor preAllocSize txnLogSizeLimitInKb forceSync fsync.warningthresholdms
		commitLogCount digest.enabled closeSessionTxn.enabled serializeLastProcessedZxid.enabled
		datadir.autocreate db.autocreate znode.container.maxPerMinute
		znode.container.maxNeverUsedIntervalMs`},
	// Harmless: threads, queues, caches and throttles.
	{keys: `serverCnxnFactory clientPortListenBacklog clientTcpKeepAlive nio.* netty.* commitProcessor.*
		globalOutstandingLimit flushDelay maxBatchSize maxWriteQueuePollTime maxResponseCacheSize
		maxGetChildrenResponseCacheSize connection_throttle_* request_throttle* request_stale_*
		throttled_op_wait_time largeRequestMaxBytes largeRequestThreshold enableEagerACLCheck
		watchManagerName watcherClean* maxInProcessingDeadWatchers bitHashCacheSize
		intBufferStartingSizeBytes jute.maxbuffer.extrasize`},
	// Harmless: diagnostics, and details of the admin server and of Java's TLS and SASL.
	{keys: `metricsProvider.* audit.impl.class jvm.pause.* jmx.log4j.* pathStats.* messageTracker.*
		traceFile admin.idleTimeout admin.httpVersion admin.portUnification admin.rateLimiterIntervalInMS
		ssl.keyStore.type ssl.trustStore.type ssl.hostnameVerification ssl.sslProvider
		ssl.allowReverseDnsLookup ssl.handshakeDetectionTimeoutMillis client.certReload fips-mode
		kerberos.minReLoginTimeMs kinit`},
	// Harmless: keys that are common in servers' files, although servers do not read them.
	{keys: `requireClientAuthScheme jaasLoginRenew clientCnxnSocket client.secure sasl.client*`},
}

// ruleFor returns the rule for a key without a "zookeeper." prefix, or nil.
func ruleFor(key string) *zooRule {
	for i := range zooRules {
		for pattern := range strings.FieldsSeq(zooRules[i].keys) {
			prefix, open := strings.CutSuffix(pattern, "*")
			if key == pattern || open && strings.HasPrefix(key, prefix) {
				return &zooRules[i]
			}
		}
	}
	return nil
}

func hasTLS(z *zooFile) bool {
	return z.flagValue("zk-tls-listen") != "" || z.flagValue("zk-port-unification") == "true"
}

func hasKerberos(z *zooFile) bool {
	return z.flagValue("kerberos-keytab") != "" || z.flagValue("jaas-config") != ""
}

func hasSASL(z *zooFile) bool { return hasKerberos(z) || z.flagValue("sasl-users") != "" }

// The values of zooRule.weakens.

func regardless(*Member, string) bool { return true }

func withTLS(s *Member, _ string) bool { return hasTLS(s.zoo) }

func withClientCertificates(s *Member, _ string) bool {
	return hasTLS(s.zoo) && s.listeners.ZK.ClientAuth != "none"
}

func always(reason string) func(*Member, string) string {
	return func(*Member, string) string { return reason }
}

func ifValue(bad, reason string) func(*Member, string) string {
	return func(_ *Member, value string) string {
		if strings.EqualFold(value, bad) {
			return reason
		}
		return ""
	}
}

func unlessValue(good, reason string) func(*Member, string) string {
	return func(_ *Member, value string) string {
		if strings.EqualFold(value, good) {
			return ""
		}
		return reason
	}
}

// SASLRemedy explains how to supply the credentials of SASL clients.
const SASLRemedy = "for Kerberos, pass the file in ZooKeeper's -Djava.security.auth.login.config as --jaas-config; for DIGEST-MD5, set --sasl-users"

func needSASL(s *Member, _ string) string {
	if hasSASL(s.zoo) {
		return ""
	}
	return "clients that use SASL will be rejected: " + SASLRemedy
}

// checkProvider checks the Java class of an authentication provider.
func checkProvider(s *Member, class string) string {
	name, builtIn := strings.CutPrefix(class, "org.apache.zookeeper.server.auth.")
	switch {
	case builtIn && name == "SASLAuthenticationProvider":
		return needSASL(s, class)
	case builtIn && (name == "X509AuthenticationProvider" || name == "IPAuthenticationProvider" ||
		name == "DigestAuthenticationProvider"):
		return ""
	}
	return "Strata has no equivalent of this provider, and disconnects the clients that use its scheme"
}
