/* --- further functions: storage --- */
