#!/usr/bin/env escript
%% Writes tls.conf for -ssl_dist_optfile, with a new certificate, and its authority as ca.pem.
main([]) ->
    %% OTP 25 would give ECDSA signatures parameters, which rustls refuses.
    Key = [{key, {rsa, 2048, 65537}}, {digest, sha256}],
    Name = {'Extension', {2, 5, 29, 17}, false, [{dNSName, "localhost"}]},
    Server = public_key:pkix_test_data(#{root => Key, peer => [{extensions, [Name]} | Key]}),
    Options = [{server, Server}, {client, [{verify, verify_none}]}],
    ok = file:write_file("tls.conf", io_lib:format("~w.~n", [Options])),
    Authorities = [{'Certificate', Der, not_encrypted} || Der <- proplists:get_value(cacerts, Server)],
    ok = file:write_file("ca.pem", public_key:pem_encode(Authorities)).
