//! Bounds the lifetimes in the responses of identity services.
//!
//! `reqsign` adds `expires_in` to the current time and panics if the sum is after the year 9999. A
//! tenant can choose the service, and a panic ends the process. Dates need no bound, because they
//! are only compared.

use bytes::Bytes;

/// Enough for a lifetime of three centuries, and for a date in seconds since 1970.
const MAX_DIGITS: usize = 10;

/// Shortens every number at the top level of a JSON document to [`MAX_DIGITS`] digits.
///
/// Names are ignored, because they can be escaped and because serde also reads a structure from an
/// array. Nested numbers are kept: AWS SSO has a date in milliseconds there.
pub(super) fn bound(body: &[u8]) -> Bytes {
    if !matches!(body.trim_ascii_start().first(), Some(b'{' | b'[')) {
        return Bytes::copy_from_slice(body);
    }
    let mut bounded = Vec::with_capacity(body.len());
    let (mut in_string, mut is_escaped) = (false, false);
    let (mut depth, mut digits) = (0_isize, 0);
    for &byte in body {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' if in_string => is_escaped = true,
            b'"' => in_string = !in_string,
            b'{' | b'[' if !in_string => depth += 1,
            b'}' | b']' if !in_string => depth -= 1,
            _ => {}
        }
        let counts = byte.is_ascii_digit() && !in_string && depth == 1;
        digits = if counts { digits + 1 } else { 0 };
        if digits <= MAX_DIGITS {
            bounded.push(byte);
        }
    }
    bounded.into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::executor::block_on;
    use http::{Request, Response};
    use reqsign_aws_v4::AssumeRoleWithWebIdentityCredentialProvider;
    use reqsign_azure_storage::WorkloadIdentityCredentialProvider;
    use reqsign_core::{HttpSend, ProvideCredential, SigningCredential, StaticEnv};
    use reqsign_google::{
        ExternalAccountConfig, ExternalAccountCredentialProvider, VmMetadataCredentialProvider,
    };
    use std::collections::HashMap;

    #[test]
    fn only_long_numbers_at_the_top_level_are_shortened() {
        for long in [
            r#"{"expires_in": N}"#,
            r#" {"a": "\"{\\", "b": [{}], "expires\u005fin":N}"#,
            r#"["token", N]"#,
        ] {
            let bounded = bound(long.replace('N', "18446744073709551615").as_bytes());
            assert_eq!(bounded, long.replace('N', "1844674407"));
        }
        for kept in [
            r#"{"access_token": "123456789012345", "expires_in": 3600, "expires_on": 1790000000}"#,
            r#"{"roleCredentials": {"expiration": 1790000000000}}"#,
            "<Account>[123456789012]</Account>",
        ] {
            assert_eq!(bound(kept.as_bytes()), kept);
        }
    }

    /// Responds to every request with the same body.
    #[derive(Debug)]
    struct Service(Bytes);

    impl HttpSend for Service {
        async fn http_send(&self, _: Request<Bytes>) -> reqsign_core::Result<Response<Bytes>> {
            Ok(Response::new(bound(&self.0)))
        }
    }

    /// The provider must accept every response of the corpus, and must not panic on any other.
    fn fuzz<P>(provider: &P, corpus: &[&str])
    where
        P: ProvideCredential,
        P::Credential: SigningCredential,
    {
        let is_accepted = |response: &[u8]| {
            let variables = StaticEnv {
                home_dir: None,
                envs: HashMap::new(),
            };
            let context = crate::environment::of_process()
                .with_env(variables)
                .with_http_send(Service(Bytes::copy_from_slice(response)));
            let found = block_on(provider.provide_credential(&context));
            found.is_ok_and(|found| found.is_some_and(|credential| credential.is_valid()))
        };
        for response in corpus {
            assert!(is_accepted(response.as_bytes()), "{response}");
        }
        forebay_fuzz::fuzz(corpus, |response| {
            is_accepted(response);
        });
    }

    const OAUTH: [&str; 3] = [
        r#"{"access_token": "t", "token_type": "Bearer", "expires_in": 3600}"#,
        r#"{"access_token": "t", "expires\u005fin": 18446744073709551615}"#,
        r#"["t", 999999999999]"#,
    ];

    #[test]
    fn fuzz_tokens_of_google() {
        let config = ExternalAccountConfig::new(
            "//iam.googleapis.com/projects/1/locations/global/workloadIdentityPools/p/providers/k",
            "urn:ietf:params:oauth:token-type:jwt",
            "https://sts.googleapis.com/v1/token",
        );
        let federated = ExternalAccountCredentialProvider::from_subject_token(config, "token");
        fuzz(&federated, &OAUTH);
        fuzz(&VmMetadataCredentialProvider::new(), &OAUTH);
    }

    #[test]
    fn fuzz_tokens_of_azure() {
        let provider = WorkloadIdentityCredentialProvider::new()
            .with_tenant_id("tenant")
            .with_client_id("client")
            .with_subject_token("token");
        fuzz(&provider, &OAUTH);
    }

    #[test]
    fn fuzz_keys_of_aws() {
        let provider = AssumeRoleWithWebIdentityCredentialProvider::new()
            .with_role_arn("arn:aws:iam::123456789012:role/r")
            .with_role_session_name("forebay".to_owned())
            .with_subject_token("token")
            .with_region("us-east-1".to_owned())
            .with_regional_sts_endpoint();
        let response = "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult>\
            <Credentials><AccessKeyId>id</AccessKeyId><SecretAccessKey>key</SecretAccessKey>\
            <SessionToken>t</SessionToken><Expiration>9999-12-30T00:00:00Z</Expiration>\
            </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>";
        fuzz(&provider, &[response]);
    }
}
