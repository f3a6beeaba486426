use super::*;

/// The example in section 4 of RFC 2831.
const NONCE: &str = "OA6MG9tEQGm2hh";
const RESPONSE: &str = r#"charset=utf-8,username="chris",realm="elwood.innosoft.com",nonce="OA6MG9tEQGm2hh",
    nc=00000001,cnonce="OA6MHXh6VqTrRk",digest-uri="imap/elwood.innosoft.com",
    response=d388dad90d4bbd760a152321f2143af7,qop=auth"#;

fn users(options: &str) -> SaslUsers {
    SaslUsers::from_jaas("jaas.conf", &format!("Server {{ Module required {options}; }};")).unwrap()
}

fn respond(response: &str, users: &SaslUsers) -> Result<Step, Failure> {
    Exchange { nonce: Some(NONCE.to_owned()) }.step(response.as_bytes(), Some(users))
}

#[test]
fn the_example_of_the_rfc_logs_in_once() {
    let (users, mut exchange) = (users("user_chris=secret"), Exchange { nonce: Some(NONCE.to_owned()) });
    let done = Step { token: "rspauth=ea40f60335c427b5527b84dbabcdfffd".into(), user: Some("chris".into()) };
    assert_eq!(exchange.step(RESPONSE.as_bytes(), Some(&users)), Ok(done));
    assert_eq!(exchange.step(RESPONSE.as_bytes(), Some(&users)), Err(Failure::OtherMechanism));
    assert_eq!(exchange.step(b"", Some(&users)).unwrap().user, None);
    assert_eq!(exchange.step(RESPONSE.as_bytes(), Some(&users)), Err(Failure::Malformed), "its nonce is old");
}

#[test]
fn a_wrong_response_fails_with_its_cause() {
    assert_eq!(respond(RESPONSE, &users("user_chris=other")), Err(Failure::WrongPassword("chris".into())));
    assert_eq!(respond(RESPONSE, &users("user_bob=secret")), Err(Failure::UnknownUser("chris".into())));
    let users = users("user_chris=secret");
    for wrong in [RESPONSE.replace("qop=auth", "qop=auth-conf"), format!("{RESPONSE},username=root")] {
        assert_eq!(respond(&wrong, &users), Err(Failure::Malformed));
    }
    for end in 0..RESPONSE.find(",qop").unwrap() {
        assert!(respond(&RESPONSE[..end], &users).is_err(), "{end}");
    }
    assert_eq!(Exchange::default().step(b"", None), Err(Failure::NoUsers));
}

#[test]
fn only_the_server_section_of_a_jaas_file_counts() {
    let text = r#"
        QuorumServer { Module required user_peer="1"; };
        Server{ // user_old="2"
            org.apache.zookeeper.server.auth.DigestLoginModule required /* user_gone="3" */
            user_kafka = "a \"b\" // };"
            user_super_duper="5";
        };
        Client { Module required user_client="6"; };"#;
    let users = SaslUsers::from_jaas("jaas.conf", text).unwrap();
    assert_eq!((users.password("kafka"), users.password("super_duper")), (Some("a \"b\" // };"), Some("5")));
    assert!(!["peer", "old", "gone", "client"].iter().any(|user| users.has(user)));
    assert!(!format!("{users:?}").contains('5'));
}

#[test]
fn escapes_mean_what_they_mean_to_java() {
    let users = users(
        r#"user_a="\t\101\4010\8\q\\\18" "user_b@c"=x.1-y user_d=first user_d=last / user_e=f
        "#,
    );
    let passwords = ["a", "b@c", "d", "e"].map(|user| users.password(user));
    assert_eq!(passwords, [Some("\tA 108q\\\x018"), Some("x.1-y"), Some("last"), None]);
}

#[test]
fn a_wrong_file_is_refused_with_its_cause_and_without_a_password() {
    let server = |options: &str| format!("Server {{\n Module required\n{options}");
    for (text, cause) in [
        (String::new(), "has no users"),
        (server("# user_a=\"hunter2\"\n user_b=b; };"), "comments in JAAS begin with `//`, in line 3"),
        (server("user_a=\"hunter2\n\"; };"), "a quote that doesn't end in line 3"),
        (server("user_a='hunter2'; };"), "double quotes in line 3"),
        (server("user_a=2hunter2; };"), "double quotes in line 3"),
        (server("user_a=\"\"; };"), "no password for \"a\""),
        (server("user_a=\"${hunter2}\"; };"), "write the password itself"),
        (server("user_a=hunter2\n};"), "or `;` in line 4"),
        (server("user_a=hunter2; user_b=hunter2; };"), "`optional` in line 3"),
        (server("user_a=hunter2; }"), "needs `;`"),
        (server("user_a=hunter2; }; /* "), "a comment that doesn't end"),
        (server("user_a=hunter2; };").repeat(2), "two sections \"Server\""),
    ] {
        let why = SaslUsers::from_jaas("jaas.conf", &text).unwrap_err();
        assert!(why.contains(cause) && !why.contains("hunter2"), "{text}: {why}");
    }
}
